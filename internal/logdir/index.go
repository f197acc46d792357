package logdir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// blockBytes is the largest size of a block. The index of a full directory has about 4,000 blocks, and one more for
// each file.
const blockBytes = 128 << 10

// position is an offset in a log, with the state that the preceding marks have set.
type position struct {
	offset            int64
	time              int64 // the time of a line that begins here; 0 before the first time mark
	job, task, source string
}

// advance moves over whole lines, and calls visit for each line that has a time. The line comes without its newline.
func (p *position) advance(data []byte, visit func(line []byte, time int64)) {
	for line := range bytes.Lines(data) {
		size, text := int64(len(line)), bytes.TrimSuffix(line, []byte{'\n'})
		mark, isMark := markOf(text)
		if !isMark && p.time > 0 {
			visit(text, p.time)
		}
		if p.offset += size; p.time > 0 {
			p.time += size
		}
		if isMark {
			p.apply(mark)
		}
	}
}

// apply takes note of a mark.
func (p *position) apply(mark string) {
	switch kind, rest, _ := strings.Cut(mark, " "); kind {
	case "time":
		p.time, _ = strconv.ParseInt(rest, 10, 64) // The lines after a damaged mark have no time.
	case "job":
		p.job = rest
	case "task":
		if p.task, p.source, _ = strings.Cut(rest, " "); p.task == "-" {
			p.task = ""
		}
	}
}

// block is a run of whole lines in one file of a log.
type block struct {
	log         string
	start       position
	size        int64
	first, last int64 // the earliest and the latest time of its lines; 0 if no line has a time
	since       int64 // in a search: the time of the earliest line that is wanted
	tasks       taskFilter
}

// taskFilter is a Bloom filter of the tasks that have lines in a block. A page of the dashboard searches for the last
// lines of many tasks.
type taskFilter [256]byte

func (f *taskFilter) bit(task string) (b *byte, mask byte) {
	h := crc32.ChecksumIEEE([]byte(task))
	return &f[byte(h>>3)], 1 << (h & 7)
}

func (f *taskFilter) add(task string) {
	b, mask := f.bit(task)
	*b |= mask
}

// mayHave reports whether a task may have been added. The empty text stands for any task.
func (f *taskFilter) mayHave(task string) bool {
	b, mask := f.bit(task)
	return task == "" || *b&mask != 0
}

// index divides one log into blocks, so that a search reads only the blocks whose times it needs.
type index struct {
	blocks []block
	end    position
	seen   version // the version of the log when it was last indexed completely
}

// version changes whenever a log does.
type version struct {
	newest *entry
	size   int64
}

// versions returns the version of each log.
func (d *Dir) versions() map[string]version {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := make(map[string]version, len(d.entries))
	for _, e := range d.entries {
		if name, old := strings.CutSuffix(e.name, oldSuffix); !old || all[name].newest == nil {
			all[name] = version{e, e.size}
		}
	}
	return all
}

// blocks returns the blocks that may have lines for a search.
func (d *Dir) blocks(ctx context.Context, q Search, horizon int64) ([]block, error) {
	d.indexMu.Lock()
	defer d.indexMu.Unlock()
	logs := d.versions()
	maps.DeleteFunc(d.indexes, func(name string, _ *index) bool { return logs[name].newest == nil })
	var found []block
	var buf []byte
	for name, v := range logs {
		since, selected := q.Log(name)
		if !selected {
			continue
		}
		ix := d.indexes[name]
		if ix == nil {
			ix = new(index)
			d.indexes[name] = ix
		}
		if ix.seen != v && !ix.ofOtherJob(q.Job) {
			if buf == nil {
				buf = make([]byte, blockBytes)
			}
			if err := d.extend(ctx, ix, name, q.Job, buf); err != nil && !errors.Is(err, ErrNotFound) {
				return nil, err
			}
			if !ix.ofOtherJob(q.Job) {
				ix.seen = v
			}
		}
		for _, b := range ix.blocks {
			if !ix.ofOtherJob(q.Job) && b.last > max(q.After, since-1, 0) && b.first <= horizon &&
				b.tasks.mayHave(q.Task) {
				b.since = since
				found = append(found, b)
			}
		}
	}
	return found, nil
}

func (ix *index) ofOtherJob(job string) bool {
	return job != "" && ix.end.job != "" && ix.end.job != job
}

// extend indexes what has been added to a log. It stops early if the log belongs to another job than the given one.
func (d *Dir) extend(ctx context.Context, ix *index, name, job string, buf []byte) error {
	segments, err := d.segments(name)
	if err != nil {
		return err
	}
	defer closeSegments(segments)
	ix.blocks = slices.DeleteFunc(ix.blocks, func(b block) bool { return b.start.offset < segments[0].start() })
	// Index a small last block again. Otherwise, following a log would add a block for each search.
	if n := len(ix.blocks); n > 0 && ix.blocks[n-1].size < blockBytes/2 {
		ix.end, ix.blocks = ix.blocks[n-1].start, ix.blocks[:n-1]
	}
	for _, s := range segments {
		for ix.end.offset = max(ix.end.offset, s.start()); ix.end.offset < s.end() && !ix.ofOtherJob(job); {
			data, err := s.readAt(ix.end.offset, buf)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			if whole := bytes.LastIndexByte(data, '\n') + 1; whole > 0 {
				data = data[:whole]
			} else if len(data) < len(buf) {
				break // The line is being written.
			}
			ix.add(name, data)
		}
	}
	return nil
}

// add appends a block.
func (ix *index) add(name string, data []byte) {
	b := block{log: name, start: ix.end, size: int64(len(data))}
	task := ""
	ix.end.advance(data, func(_ []byte, time int64) {
		if task != ix.end.task {
			task = ix.end.task
			b.tasks.add(task)
		}
		if b.last = max(b.last, time); b.first == 0 || time < b.first {
			b.first = time
		}
	})
	ix.blocks = append(ix.blocks, b)
}

// readBlock returns the bytes of a block, or ErrNotFound if its file is gone.
func (d *Dir) readBlock(b block, buf []byte) ([]byte, error) {
	segments, err := d.segments(b.log)
	if err != nil {
		return nil, err
	}
	defer closeSegments(segments)
	for _, s := range segments {
		if s.start() <= b.start.offset && b.start.offset < s.end() {
			return s.readAt(b.start.offset, buf[:b.size])
		}
	}
	return nil, ErrNotFound
}

// readAt reads from an offset in the whole log until buf is full or the segment ends.
func (s *segment) readAt(offset int64, buf []byte) ([]byte, error) {
	n, err := s.file.ReadAt(buf[:min(int64(len(buf)), s.end()-offset)], offset-s.base)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read log: %w", err)
	}
	return buf[:n], nil
}

func closeSegments(segments []*segment) {
	for _, s := range segments {
		_ = s.file.Close() // It was only read.
	}
}
