package ownertransfer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func anyCost(int) bool { return true }

// fakeStore fails the test if a record is stored twice, or deleted without having been stored.
type fakeStore struct {
	changes     uint64
	t           *testing.T
	unavailable bool
	stored      map[id.Object]bool
}

func (s *fakeStore) Available() bool { return !s.unavailable }

func (s *fakeStore) Put(oid id.Object, _ []byte) uint64 {
	if s.stored[oid] || s.unavailable {
		s.t.Fatalf("record %v is stored twice, or while the store is unavailable", oid)
	}
	s.stored[oid] = true
	s.changes++
	return s.changes
}

func (s *fakeStore) Delete(oid id.Object, _ []byte) {
	if !s.stored[oid] {
		s.t.Fatalf("record %v is deleted, but is not stored", oid)
	}
	delete(s.stored, oid)
}

func TestRecordsAreCountedAndDeletedWithTheirLastReference(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			store := &fakeStore{t: t, stored: make(map[id.Object]bool)}
			var rs Records
			var count byte
			pick := func() id.Object { return id.Object{byte(random.IntN(int(count) + 1))} }
			for range 100 {
				switch oid := pick(); random.IntN(8) {
				case 0:
					rs.Release(store, oid)
				case 1:
					if rs.Revoke(store, oid); rs.Get(oid) != nil || store.stored[oid] {
						t.Fatal("a revoked record is still there")
					}
				case 2, 3:
					if store.unavailable = random.IntN(4) == 0; rs.Get(oid) != nil {
						checkWrite(t, &rs, store, rs.Get(oid))
					}
				default:
					var needs []*Record
					for range random.IntN(3) {
						if need := rs.Get(pick()); need != nil {
							needs = append(needs, need)
						}
					}
					rs.Add(id.Object{count}, new(mobulav1.Will), needs, anyCost)
					count++
				}
				if err := CheckRecords(&rs); err != nil {
					t.Fatal(err)
				}
			}
			for i := range count {
				rs.Release(store, id.Object{i})
			}
			if rs.Len()+rs.Bytes()+len(store.stored) != 0 {
				t.Errorf("%d records, %d bytes and %d stored records are left", rs.Len(), rs.Bytes(), len(store.stored))
			}
		})
	}
}

func checkWrite(t *testing.T, rs *Records, store *fakeStore, r *Record) {
	t.Helper()
	want := !store.stored[r.id] && !store.unavailable
	before := r.Change()
	if rs.Write(store, r); want != (r.Change() > before) || want && r.Change() != store.changes {
		t.Fatalf("the change of the record went from %d to %d, and the last is %d", before, r.Change(), store.changes)
	}
	for _, need := range r.needs {
		if want && store.stored[need.id] != (rs.Get(need.id) != nil) {
			t.Fatal("a dependency is not stored, or is stored although it was revoked")
		}
	}
}

func TestAddRejectsRecordsBeyondTheLimits(t *testing.T) {
	t.Parallel()
	var rs Records
	if rs.Add(id.Object{1}, &mobulav1.Will{Value: make([]byte, encodedMax)}, nil, anyCost) != nil {
		t.Error("a record that is too long was added")
	}
	if rs.Add(id.Object{1}, new(mobulav1.Will), nil, func(cost int) bool {
		return cost < headerSize+recordOverhead
	}) != nil {
		t.Error("a record that exceeds the budget was added")
	}
	var needs []*Record
	for depth := range byte(DepthMax + 2) {
		r := rs.Add(id.Object{depth}, new(mobulav1.Will), needs, anyCost)
		if (r != nil) != (depth <= DepthMax) {
			t.Fatalf("a record of depth %d was added: %v", depth, r != nil)
		}
		needs = []*Record{r}
	}
}

func TestDeferredRecordsAreWrittenInOrderUnlessTheyAreReleased(t *testing.T) {
	t.Parallel()
	var rs Records
	store := &fakeStore{t: t, stored: make(map[id.Object]bool), unavailable: true}
	for i := range byte(4) {
		rs.Write(store, rs.Add(id.Object{i}, new(mobulav1.Will), nil, anyCost))
	}
	rs.Release(store, id.Object{0})
	if rs.WriteDeferred(store, 4); rs.Deferred() != 3 {
		t.Fatalf("%d records are deferred, want 3", rs.Deferred())
	}
	store.unavailable = false
	rs.WriteDeferred(store, 2)
	if want := (map[id.Object]bool{{1}: true, {2}: true}); !maps.Equal(store.stored, want) || rs.Deferred() != 1 {
		t.Errorf("%v are stored, and %d are deferred", store.stored, rs.Deferred())
	}
	if rs.IsStored(id.Object{2}, 1) || !rs.IsStored(id.Object{2}, 2) || rs.IsStored(id.Object{3}, 2) {
		t.Error("IsStored does not follow the committed changes")
	}
}
