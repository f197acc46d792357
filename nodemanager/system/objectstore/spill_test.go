package objectstore

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

const spillObject = 64 << 10

// fullStore returns a store of four segments with an object each, sealed in order by session 1.
func fullStore(t *testing.T, cfg Config) (s *Store, now time.Time) {
	t.Helper()
	cfg.CapacityBytes, cfg.SegmentBytes = 4*spillObject, spillObject
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	now = time.Unix(1e9, 0)
	if err := s.Open(1, id.Job{1}); err != nil {
		t.Fatal(err)
	}
	for n := range uint64(4) {
		if err := s.RequestGrant(now, Request{Session: 1, ID: n + 1, Bytes: spillObject}); err != nil {
			t.Fatal(err)
		}
		sealNext(t, s, newObject(n))
	}
	return s, now.Add(time.Minute) // since anybody was asked to collect garbage
}

// sealNext registers the segment that was granted last and seals an object that fills it.
func sealNext(t *testing.T, s *Store, oid id.Object) {
	t.Helper()
	effects := s.Effects()
	i := slices.IndexFunc(effects, func(e Effect) bool { return e.Kind == Granted })
	if i < 0 {
		t.Fatalf("nothing is granted: %+v", effects)
	}
	if err := s.Register(1, effects[i].Segment, effects[i].Length, new(closer)); err != nil {
		t.Fatal(err)
	}
	if err := s.Seal(1, oid, segment.Block{Segment: effects[i].Segment, Size: spillObject}, Meta{}); err != nil {
		t.Fatal(err)
	}
}

type closer struct{}

func (*closer) Close() error { return nil }

func kinds(effects []Effect, kind EffectKind) []Effect {
	return slices.DeleteFunc(slices.Clone(effects), func(e Effect) bool { return e.Kind != kind })
}

func TestLeastRecentlyUsedSegmentSpillsFirstAfterGarbageCollection(t *testing.T) {
	t.Parallel()
	s, now := fullStore(t, Config{DiskBytes: 1 << 30})
	if _, err := s.Pin(1, newObject(0)); err != nil {
		t.Fatal(err)
	}
	if err := s.Unpin(1, newObject(0)); err != nil { // now object 1 was used longest ago
		t.Fatal(err)
	}
	s.Effects()
	if err := s.RequestGrant(now, Request{Session: 1, ID: 5, Bytes: spillObject}); err != nil {
		t.Fatal(err)
	}
	if e := s.Effects(); len(kinds(e, Spill)) > 0 || len(kinds(e, Collect)) != 1 {
		t.Fatalf("before anybody could collect garbage: %+v", e)
	}
	if next := s.Next(); !next.Equal(now.Add(collectGrace)) {
		t.Fatalf("next at %v", next.Sub(now))
	}
	s.Tick(now.Add(collectGrace))
	moves := kinds(s.Effects(), Spill)
	if len(moves) == 0 || moves[0].Moves[0].Object != newObject(1) {
		t.Fatalf("moved %+v", moves)
	}
	s.Spilled(moves[0].Segment, new(closer), []uint32{7})
	if e := s.Effects(); len(kinds(e, Freed)) != 1 || !kinds(e, Freed)[0].GiveBack {
		t.Fatalf("after the move: %+v", e)
	}
	p, err := s.Pin(1, newObject(1))
	if err != nil || !p.File || p.Sum != 7 || p.State != Unverified || p.Block.Segment != moves[0].Segment {
		t.Fatalf("found at %+v, %v", p, err)
	}
	s.Verified(newObject(1), true)
	if p, ok := s.Unverified(newObject(1)); ok {
		t.Errorf("it is to be read again: %+v", p)
	}
	if err := s.check(); err != nil {
		t.Error(err)
	}
}

func TestPinnedAndMemoryOnlyObjectsAreNotSpilled(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*Store) error{
		"pinned": func(s *Store) error {
			var errs error
			for n := range uint64(4) {
				_, err := s.Pin(1, newObject(n))
				errs = errors.Join(errs, err)
			}
			return errs
		},
		"pinned as an argument": func(s *Store) error {
			var errs error
			for n := range uint64(4) {
				_, err := s.PinArg(1, newObject(n))
				errs = errors.Join(errs, err)
			}
			return errs
		},
		"memory only": func(s *Store) error { s.MemoryOnly(1); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, now := fullStore(t, Config{DiskBytes: 1 << 30})
			if err := prepare(s); err != nil {
				t.Fatal(err)
			}
			if err := s.RequestGrant(now, Request{Session: 1, ID: 5, Bytes: spillObject}); err != nil {
				t.Fatal(err)
			}
			s.Tick(now.Add(time.Second))
			if e := kinds(s.Effects(), Spill); len(e) > 0 {
				t.Errorf("moved %+v", e)
			}
		})
	}
}

func TestAFullDiskIsReportedWithTheHolders(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk uint64
		want string
	}{
		"by its limit": {disk: spillObject / 2, want: "exceed the limit of 32.0 KiB"},
		"by itself":    {disk: 1 << 30, want: "no space left"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, now := fullStore(t, Config{DiskBytes: c.disk})
			if err := s.RequestGrant(now, Request{Session: 1, ID: 5, Bytes: spillObject}); err != nil {
				t.Fatal(err)
			}
			var refused []Effect
			for range 20 { // seconds
				now = now.Add(time.Second)
				s.Progress(now, false)
				s.Tick(now)
				e := s.Effects()
				for _, m := range kinds(e, Spill) {
					s.SpillFailed(now, m.Segment, &DiskError{Full: true, Reason: "no space left"})
				}
				refused = append(refused, kinds(e, Refused)...)
			}
			if len(refused) != 1 || refused[0].Err.DiskErr == nil || !refused[0].Err.DiskErr.Full ||
				!strings.Contains(refused[0].Err.Error(), c.want) {
				t.Errorf("refused %+v", refused)
			}
			if err := s.check(); err != nil {
				t.Error(err)
			}
		})
	}
}
