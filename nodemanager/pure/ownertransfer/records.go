package ownertransfer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// DepthMax is the length of the longest chain of records that depend on each other.
	DepthMax = 64 // limits.md: lineageDepth
	// recordOverhead is what a record costs in the job's budget, in addition to its encoded bytes.
	recordOverhead = 256
)

// Records holds the lineage records of one job on the node that owns their objects. The zero value is empty.
//
// Records are reference counted. A record is kept while its object exists or another record depends on it. It holds no
// object, so it can outlive the object that it describes.
type Records struct {
	byID map[id.Object]*Record // without revoked records
	// deferred has the records that wait until the store accepts them, each with the number of its deferral.
	deferred  map[*Record]uint64
	deferrals uint64
	bytes     int // the cost of all records, including revoked ones on which others still depend
}

// Record is one lineage record.
type Record struct {
	id      id.Object
	encoded []byte
	needs   []*Record
	depth   int    // the length of the longest chain of dependencies
	refs    int    // one for each dependent record, and the creator's
	held    bool   // the creator's reference has not been released
	written bool   // the record has been given to the Store
	change  uint64 // the number of the Store's change that has put the record last
}

// Store is where records are written. Its methods queue the change and do not block.
type Store interface {
	// Available reports whether the store accepts another record now.
	Available() bool
	// Put stores the encoded record of an object, and returns the number of that change. Changes are committed in the
	// order of their numbers.
	Put(oid id.Object, encoded []byte) (change uint64)
	// Delete deletes a record that Put has stored.
	Delete(oid id.Object, encoded []byte)
}

// Len returns the number of records.
func (rs *Records) Len() int { return len(rs.byID) }

// Bytes returns what the records cost in the job's budget.
func (rs *Records) Bytes() int { return rs.bytes }

// Get returns the record of an object or a template, or nil.
func (rs *Records) Get(oid id.Object) *Record { return rs.byID[oid] }

// Add adds a record that depends on needs. The record starts with its creator's reference, which Release drops. Add
// returns nil if the record is too long, if fits rejects its cost, or if its chain of dependencies is too deep.
func (rs *Records) Add(oid id.Object, m *mobulav1.Will, needs []*Record, fits func(cost int) bool) *Record {
	r := &Record{id: oid, encoded: Encode(m), needs: needs, refs: 1, held: true}
	for _, need := range needs {
		r.depth = max(r.depth, need.depth+1)
	}
	if len(r.encoded) > encodedMax || !fits(r.cost()) || r.depth > DepthMax {
		return nil
	}
	for _, need := range needs {
		need.refs++
	}
	if rs.byID == nil {
		rs.byID = make(map[id.Object]*Record)
	}
	rs.byID[oid] = r
	rs.bytes += r.cost()
	return r
}

// Write puts a record and its dependencies into the store, dependencies first. It skips records that are written or
// revoked. While the store is unavailable, it defers the record until WriteDeferred.
func (rs *Records) Write(s Store, r *Record) {
	switch {
	case r.written || rs.byID[r.id] != r:
	case s.Available():
		rs.put(s, r)
	default:
		rs.addDeferred(r)
	}
}

// put writes a record and all its dependencies, even if the store becomes unavailable in between.
func (rs *Records) put(s Store, r *Record) {
	if _, deferred := rs.deferred[r]; r.written && !deferred || rs.byID[r.id] != r {
		return
	}
	r.written = true
	delete(rs.deferred, r)
	for _, need := range r.needs {
		rs.put(s, need)
	}
	r.change = s.Put(r.id, r.encoded)
}

func (rs *Records) addDeferred(r *Record) {
	if rs.deferred == nil {
		rs.deferred = make(map[*Record]uint64)
	}
	if _, known := rs.deferred[r]; !known {
		rs.deferrals++
		rs.deferred[r] = rs.deferrals
	}
}

// Refused defers the record of an object, if it still has one, because the store has refused a change that put it.
func (rs *Records) Refused(oid id.Object) {
	if r := rs.byID[oid]; r != nil {
		rs.addDeferred(r)
	}
}

// Deferred returns how many records wait for WriteDeferred.
func (rs *Records) Deferred() int { return len(rs.deferred) }

// WriteDeferred writes up to limit of the deferred records, the oldest first, for as long as the store is available.
func (rs *Records) WriteDeferred(s Store, limit int) {
	waiting := slices.SortedFunc(maps.Keys(rs.deferred), func(a, b *Record) int {
		return cmp.Compare(rs.deferred[a], rs.deferred[b])
	})
	for _, r := range waiting[:min(limit, len(waiting))] {
		if !s.Available() {
			return
		}
		rs.put(s, r)
	}
}

// SetSpec replaces the spec in the record of a task's result, if there is such a record. The records that depend on it
// stay valid.
func (rs *Records) SetSpec(s Store, oid id.Object, spec []byte) {
	r := rs.byID[oid]
	if r == nil {
		return
	}
	old, m := r.encoded, Decode(r.encoded)
	if len(m.GetSubmit()) == 0 {
		return
	}
	m.Submit = spec
	r.encoded = Encode(m)
	if rs.bytes += len(r.encoded) - len(old); r.written {
		s.Delete(oid, old) // The store never overwrites a record.
		r.change = s.Put(oid, r.encoded)
	}
}

// Release drops the creator's reference to a record, if there is a record and it still has that reference. Call it when
// the object is freed. For a template, call it once the record of the first task has been added or rejected.
func (rs *Records) Release(s Store, oid id.Object) {
	if r := rs.byID[oid]; r != nil && r.held {
		r.held = false
		rs.unref(s, r)
	}
}

// Revoke removes the record of an object even if other records depend on it, so that the object is never replayed.
func (rs *Records) Revoke(s Store, oid id.Object) {
	if r := rs.byID[oid]; r != nil {
		rs.Release(s, oid)
		rs.remove(s, r)
	}
}

func (rs *Records) unref(s Store, r *Record) {
	if r.refs--; r.refs > 0 {
		return
	}
	rs.remove(s, r)
	rs.bytes -= r.cost()
	for _, need := range r.needs {
		rs.unref(s, need)
	}
}

// remove takes a record out of the index and out of the store, unless it has been revoked before.
func (rs *Records) remove(s Store, r *Record) {
	if rs.byID[r.id] != r {
		return
	}
	delete(rs.byID, r.id)
	delete(rs.deferred, r)
	if r.written {
		s.Delete(r.id, r.encoded)
	}
}

// Written reports whether a record, which may be nil, has been given to the store.
func (r *Record) Written() bool { return r != nil && r.written }

// IsStored reports whether the record of an object exists, and is in the store once a change is committed.
func (rs *Records) IsStored(oid id.Object, committed uint64) bool {
	r := rs.byID[oid]
	_, deferred := rs.deferred[r]
	return r.Written() && !deferred && r.change <= committed
}

// Change returns the number of the change that puts a record into the store. It returns 0 if the record is nil or has
// not been written.
func (r *Record) Change() uint64 {
	if r == nil {
		return 0
	}
	return r.change
}

// Replaceable reports whether a record can be revoked without harm, because no other record depends on it.
func (r *Record) Replaceable() bool { return r.held && r.refs == 1 }

func (r *Record) cost() int { return len(r.encoded) + recordOverhead }

// CheckRecords counts the references and the bytes again, and returns an error if a stored count differs.
func CheckRecords(rs *Records) error {
	var all []*Record
	refs := make(map[*Record]int)
	visit := func(r *Record, references int) {
		if _, seen := refs[r]; !seen {
			all = append(all, r)
		}
		refs[r] += references
	}
	for _, oid := range sortedIDs(maps.Keys(rs.byID)) {
		visit(rs.byID[oid], 0)
	}
	bytes := 0
	for i := 0; i < len(all); i++ { //nolint:intrange // The list grows by the revoked records that are found.
		r := all[i]
		bytes += r.cost()
		if r.held {
			refs[r]++
		}
		for _, need := range r.needs {
			visit(need, 1)
		}
	}
	for _, r := range all {
		if r.refs == 0 || r.refs != refs[r] {
			return fmt.Errorf("the lineage record of %v counts %d references and has %d", r.id, r.refs, refs[r])
		}
	}
	if bytes != rs.bytes {
		return fmt.Errorf("the lineage records count %d bytes and have %d", rs.bytes, bytes)
	}
	return nil
}
