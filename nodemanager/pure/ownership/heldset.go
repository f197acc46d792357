package ownership

// heldSet is the unordered set of objects that a session holds, which SessionGone must visit. Each object stores its
// index in the set, so adding and removing take constant time.
type heldSet struct{ objects []*Object }

// heldSetKept is the capacity up to which a heldSet is never shrunk.
const heldSetKept = 1024

// heldBy returns a session's heldSet, and creates it if necessary. It caches the last result, because the events of a
// session arrive in batches.
func (d *Directory) heldBy(s Session) *heldSet {
	if d.latest == s && d.latestSet != nil {
		return d.latestSet
	}
	m := d.sessions[s]
	if m == nil {
		m = new(heldSet)
		d.sessions[s] = m
	}
	d.latest, d.latestSet = s, m
	return m
}

// addHeld adds an object to a session's heldSet and returns its index.
func (d *Directory) addHeld(o *Object, s Session) uint32 {
	m := d.heldBy(s)
	m.objects = append(m.objects, o)
	return uint32(len(m.objects) - 1)
}

// removeHeld removes the object at an index from a session's heldSet, and moves the last object to that index.
func (d *Directory) removeHeld(s Session, at uint32) {
	m := d.heldBy(s)
	last := len(m.objects) - 1
	moved := m.objects[last]
	m.objects[last] = nil
	m.objects = m.objects[:last]
	if int(at) != last {
		m.objects[at] = moved
		moved.moved(s, at)
	}
	if cap(m.objects) > heldSetKept && last < cap(m.objects)/4 {
		m.objects = append(make([]*Object, 0, 2*last), m.objects...)
	}
}

// moved updates the object's index in a session's heldSet.
func (o *Object) moved(s Session, at uint32) {
	if o.holds > 0 && o.holder == s {
		o.at = at
		return
	}
	for i, h := range o.moreHolds() {
		if h.session == s {
			o.overflow.holds[i].at = at
			return
		}
	}
}

// HeldBy returns the objects that a session holds, in no particular order. The slice is valid until the directory
// changes.
func (d *Directory) HeldBy(s Session) []*Object {
	if set := d.sessions[s]; set != nil && s != 0 {
		return set.objects
	}
	return nil
}
