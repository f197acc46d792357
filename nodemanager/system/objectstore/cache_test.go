package objectstore

import (
	"errors"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

// wanted makes an object a cached copy with one cache hit.
func wanted(t *testing.T, s *Store, now time.Time, n uint64) {
	t.Helper()
	s.Cache(now, newObject(n), 7)
	if !s.TakeCached(newObject(n), 7) {
		t.Fatalf("object %d does not come back", n)
	}
	s.Cache(now, newObject(n), 7)
}

func TestCachedCopiesAreReusedUntilTheSpaceIsNeeded(t *testing.T) {
	t.Parallel()
	s, now := fullStore(t, Config{DiskBytes: 1 << 30})
	wanted(t, s, now, 0)
	wanted(t, s, now, 1)
	if st := s.Stats(); st.Objects != 2 || st.ObjectBytes != 2*spillObject {
		t.Errorf("cached copies count as objects: %+v", st)
	}
	if s.TakeCached(newObject(2), 7) || !s.TakeCached(newObject(0), 7) || s.TakeCached(newObject(0), 7) {
		t.Error("what comes back is not what was a cached copy")
	}
	if s.TakeCached(newObject(1), 8) {
		t.Error("another value than what was kept comes back")
	}
	if e := kinds(s.Effects(), Freed); len(e) != 1 || len(e[0].Blocks) != 1 {
		t.Errorf("the other value stays: %+v", e)
	}
	must(t, s.check())
	s.Cache(now, newObject(0), 7)
	must(t, s.RequestGrant(now, Request{Session: 1, ID: 10, Bytes: spillObject}))
	must(t, s.GiveBack(1, 2)) // where object 1 was
	if e := s.Effects(); len(kinds(e, Granted)) != 1 || !s.objects[newObject(0)].cached {
		t.Errorf("there was room, and a cached copy went: %+v", e)
	}
	must(t, s.RequestGrant(now, Request{Session: 1, ID: 11, Bytes: spillObject}))
	e := s.Effects()
	if freed := kinds(e, Freed); len(freed) != 1 || !freed[0].GiveBack || len(freed[0].Blocks) != 1 ||
		len(kinds(e, Spill)) > 0 {
		t.Errorf("somebody waits, and the cached copy stays: %+v", e)
	}
	if s.TakeCached(newObject(0), 7) {
		t.Error("what made room comes back")
	}
	must(t, s.check())
}

func TestCachedCopiesAreBoundedAndExpire(t *testing.T) {
	t.Parallel()
	s, now := fullStore(t, Config{})
	for n := range uint64(4) {
		wanted(t, s, now.Add(time.Duration(n)*time.Second), n)
	}
	if s.TakeCached(newObject(1), 7) || !s.TakeCached(newObject(2), 7) {
		t.Error("cached copies take more than half of the store, or less")
	}
	if _, err := s.Pin(1, newObject(3)); err != nil {
		t.Fatal(err)
	}
	if dropped, left := s.EvictCached(now.Add(time.Minute)); dropped != 1 || left != 0 {
		t.Errorf("%d went after their time, and %d are left", dropped, left)
	}
	if _, ok := s.Lookup(newObject(3)); !ok {
		t.Error("a cached copy goes while it is read")
	}
	must(t, s.Unpin(1, newObject(3)))
	if _, ok := s.Lookup(newObject(3)); ok {
		t.Error("a cached copy stays after it was read")
	}
	must(t, s.check())
}

func TestOnlyTheLatestUnreusedCopyStaysCached(t *testing.T) {
	t.Parallel()
	s, now := fullStore(t, Config{})
	for n := range uint64(3) {
		s.Cache(now, newObject(n), 1)
	}
	if s.TakeCached(newObject(0), 1) || s.TakeCached(newObject(1), 1) || !s.TakeCached(newObject(2), 1) {
		t.Error("it is another")
	}
	must(t, s.check())
}

func TestACachedCopyThatIsSealedAgainIsKept(t *testing.T) {
	t.Parallel()
	s := newTestStore(t, Config{CapacityBytes: 100 * mib})
	oid := id.Object{1}
	number, _ := grant(t, s, 1, mib)
	sealAt(t, s, 1, oid, number, 100, Meta{})
	s.Cache(time.Unix(1e9, 0), oid, 1)
	if err := s.Seal(1, oid, segment.Block{Segment: number, Offset: 4096, Size: 100},
		Meta{}); !errors.Is(err, ErrExists) {
		t.Error(err)
	}
	if st := s.Stats(); st.Objects != 1 || st.ObjectBytes != 100 {
		t.Errorf("%+v", st)
	}
	must(t, s.check())
}
