package objectstore

import (
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/segment"
)

// pinnedStore returns a full store whose objects are all being read.
func pinnedStore(t *testing.T, cfg Config) (*Store, time.Time) {
	t.Helper()
	s, now := fullStore(t, cfg)
	for n := range uint64(4) {
		if _, err := s.Pin(1, newObject(n)); err != nil {
			t.Fatal(err)
		}
	}
	return s, now
}

// awaitAnswer requests room, and ticks until the store emits an effect of some kind.
func awaitAnswer(t *testing.T, s *Store, now time.Time, r Request, kind EffectKind) (Effect, time.Time) {
	t.Helper()
	r.Session, r.ID = 1, 5
	if err := s.RequestGrant(now, r); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		if err := s.check(); err != nil {
			t.Fatal(err)
		}
		if found := kinds(s.Effects(), kind); len(found) > 0 {
			return found[0], now
		}
		now = s.Next()
		s.Progress(now, false)
		s.Tick(now)
	}
	t.Fatalf("no effect of kind %d", kind)
	return Effect{}, now
}

func TestAValueThatFindsNoMemoryGetsAFile(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]uint64{
		"the store is pinned": spillObject, "it is larger than the store": 8 * spillObject,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, now := pinnedStore(t, Config{DiskBytes: 1 << 30})
			create, now := awaitAnswer(t, s, now, Request{Bytes: size, TakesFile: true}, CreateFile)
			s.FileCreated(now, new(closer))
			if g := kinds(s.Effects(), Granted); len(g) != 1 || g[0].Descriptor == nil || g[0].Length != size {
				t.Fatalf("granted %+v", g)
			}
			if err := s.Seal(1, newObject(9), segment.Block{Segment: create.Segment, Size: size}, Meta{}); err != nil {
				t.Fatal(err)
			}
			if err := s.check(); err != nil || !s.IsSpilled(newObject(9)) || s.Stats().DiskBytes != size {
				t.Fatalf("%+v, error %v", s.Stats(), err)
			}
			s.Free(newObject(9))
			if f := kinds(s.Effects(), Freed); len(f) != 1 || !f[0].GiveBack {
				t.Fatalf("the writer is not asked for its empty file: %+v", f)
			}
			if err := s.GiveBack(1, create.Segment); err != nil {
				t.Fatal(err)
			}
			if err := s.check(); err != nil || s.disk != 0 || len(kinds(s.Effects(), CloseDescriptor)) != 1 {
				t.Errorf("%d bytes are left on disk, error %v", s.disk, err)
			}
		})
	}
}

func TestTheFileOfAWithdrawnRequestIsClosed(t *testing.T) {
	t.Parallel()
	s, now := pinnedStore(t, Config{DiskBytes: 1 << 30})
	_, now = awaitAnswer(t, s, now, Request{Bytes: spillObject, TakesFile: true}, CreateFile)
	s.Withdraw(1, 5)
	s.FileCreated(now, new(closer))
	if e := s.Effects(); len(kinds(e, Granted)) > 0 || len(kinds(e, CloseDescriptor)) != 1 || s.disk != 0 {
		t.Errorf("%d bytes are left on disk after %+v", s.disk, e)
	}
}

func TestWithoutAFileARequestIsRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		request Request
		want    Reason
		disk    bool
	}{
		"the client takes none":      {Request{Bytes: spillObject}, Stuck, false},
		"the disk's limit is hit":    {Request{Bytes: 2 * spillObject, TakesFile: true}, Stuck, true},
		"it fits in neither of them": {Request{Bytes: 8 * spillObject, TakesFile: true}, TooLarge, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, now := pinnedStore(t, Config{DiskBytes: spillObject})
			if e, _ := awaitAnswer(t, s, now, c.request, Refused); e.Err.Reason != c.want ||
				(e.Err.DiskErr != nil) != c.disk {
				t.Errorf("refused with %v", e.Err)
			}
		})
	}
}
