package logdir

import "time"

// reserve returns the time of a write of size bytes. Each byte gets a nanosecond of its own. The write counts as
// unfinished until release.
func (d *Dir) reserve(size int) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := max(time.Now().UnixNano(), d.clock+1)
	d.clock = at + int64(size)
	d.writing[at] = struct{}{}
	return at
}

// release notes that a write has finished.
func (d *Dir) release(at int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.writing, at)
}

// horizon returns a time up to which all lines are in their files. Every line that is written later has a later time.
func (d *Dir) horizon() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clock = max(d.clock, time.Now().UnixNano())
	horizon := d.clock
	for at := range d.writing {
		horizon = min(horizon, at-1)
	}
	return horizon
}
