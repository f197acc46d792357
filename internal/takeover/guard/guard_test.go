package guard

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestGuardTracksAddedAndRemovedGroups(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var stream []byte
		want := map[int]bool{}
		for range rapid.IntRange(0, 50).Draw(t, "records") {
			group := rapid.IntRange(2, 8).Draw(t, "group")
			if rapid.Bool().Draw(t, "add") {
				r := Record(Add, group)
				stream, want[group] = append(stream, r[:]...), true
			} else {
				r := Record(Remove, group)
				stream = append(stream, r[:]...)
				delete(want, group)
			}
		}
		half := Record(Add, 99) // The node died in the middle of a write.
		stream = append(stream, half[:rapid.IntRange(0, RecordSize-1).Draw(t, "half")]...)
		if got, _ := follow(bytes.NewReader(stream), nil, nil); !maps.Equal(got, want) {
			t.Errorf("groups = %v, want %v", got, want)
		}
	})
}

// pipe returns the two ends of a pipe, which are closed with the test.
func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() }) // The test may have closed one.
	return r, w
}

func TestAGuardThatHasFallenBehindReadsTheRenewalsFirst(t *testing.T) {
	t.Parallel()
	records, node := pipe(t)
	add, old, current := Record(Add, 300), Record(Lease, int(In(-time.Minute))), Record(Lease, int(In(time.Hour)))
	_, err := node.Write(slices.Concat(add[:], bytes.Repeat(old[:], 500), current[:]))
	if err := errors.Join(err, node.Close()); err != nil {
		t.Fatal(err)
	}
	arrives := func(until Moment) bool { return awaitRecord(records, until) }
	follow(records, arrives, func(map[int]bool) { t.Fatal("the workers are killed although their lease was renewed") })
}

func TestWorkersAreKilledWhileTheLeaseIsExpired(t *testing.T) {
	t.Parallel()
	records, node := pipe(t)
	ended := make(chan map[int]bool)
	followed := make(chan map[int]bool)
	arrives := func(until Moment) bool { return awaitRecord(records, until) }
	go func() {
		left, _ := follow(records, arrives, func(groups map[int]bool) { ended <- maps.Clone(groups) })
		followed <- left
	}()
	say := func(op byte, value int) {
		r := Record(op, value)
		if _, err := node.Write(r[:]); err != nil {
			t.Error(err)
		}
	}
	say(Add, 300)
	say(Lease, int(In(time.Hour)))
	say(Add, 301)
	say(Lease, int(In(20*time.Millisecond)))
	if got := <-ended; !maps.Equal(got, map[int]bool{300: true, 301: true}) {
		t.Errorf("when the lease lapses %v end", got)
	}
	say(Remove, 300)
	say(Add, 302)
	if got := <-ended; !maps.Equal(got, map[int]bool{301: true, 302: true}) {
		t.Errorf("with one that is started later %v end", got)
	}
	say(Lease, int(In(time.Hour)))
	say(Add, 303) // The lease is valid again, so this group is not killed.
	if err := node.Close(); err != nil {
		t.Error(err)
	}
	if got := <-followed; len(got) != 3 {
		t.Errorf("in the end there are %v", got)
	}
}

func TestMomentsWrapAround(t *testing.T) {
	t.Parallel()
	for _, d := range []time.Duration{-time.Hour, time.Hour, 20 * 24 * time.Hour} {
		if left := In(d).Left(); left > d || left < d-time.Minute {
			t.Errorf("what is %v away is %v away", d, left)
		}
	}
}

func FuzzFollow(f *testing.F) {
	a, r := Record(Add, 300), Record(Remove, 300)
	f.Add(append(a[:], r[:]...))
	f.Add([]byte("=\x00\x00\x00\x00+\x00\x00\x01\x00"))
	f.Add([]byte("+\xff\xff\xff\xff+\x00\x00\x00\x01+\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		groups, _ := follow(bytes.NewReader(b), func(Moment) bool { return false }, func(map[int]bool) {})
		for group := range groups {
			if group <= 1 {
				t.Errorf("group %d would be killed: that is everyone", group)
			}
		}
	})
}
