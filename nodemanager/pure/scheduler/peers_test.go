package scheduler

import (
	"testing"

	"pgregory.net/rapid"
)

var anyRoom = rapid.Custom(func(t *rapid.T) Room {
	free := rapid.IntRange(0, 100).Draw(t, "free")
	return Room{Free: free, Idle: rapid.IntRange(0, min(8, free)).Draw(t, "idle")}
})

func TestNoTaskWaitsOnOneNodeWhileAnotherIsIdle(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		rooms, backlog := rapid.SliceOfN(anyRoom, 0, 10).Draw(t, "rooms"), rapid.IntRange(0, 500).Draw(t, "backlog")
		counts := Distribute(backlog, rooms)
		given, free := 0, 0
		for i, r := range rooms {
			given, free = given+counts[i], free+r.Free
			if counts[i] < 0 || counts[i] > r.Free {
				t.Fatalf("node %d gets more than its room: %v", i, counts)
			}
			for k, other := range rooms {
				waiting, otherWaiting := counts[i]-r.Idle, counts[k]-other.Idle
				if waiting > 0 && counts[k] < other.Free && (otherWaiting < 0 || waiting > otherWaiting+1) {
					t.Fatalf("tasks wait on node %d, and would start sooner on node %d: %v", i, k, counts)
				}
			}
		}
		if given != min(backlog, free) {
			t.Fatalf("%d tasks are given, with room for %d", given, free)
		}
	})
}

func TestOneNodeGetsItsShareOfABacklog(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name                 string
		room                 Room
		backlog, nodes, want int
	}{
		{"the only node", Room{Free: 80}, 50, 1, 50},
		{"a busy node", Room{Free: 80}, 50, 8, 7},
		{"an idle node", Room{Free: 80, Idle: 8}, 16, 8, 8},
		{"the last task", Room{Free: 80}, 1, 1000, 1},
		{"a node with little room", Room{Free: 2, Idle: 1}, 1000, 8, 2},
		{"no backlog", Room{Free: 80, Idle: 8}, 0, 8, 0},
	} {
		if got := test.room.Share(test.backlog, test.nodes); got != test.want {
			t.Errorf("%s gets %d tasks, want %d", test.name, got, test.want)
		}
	}
}

func TestOnlyVeryShortTasksAreBatched(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name        string
		room        Room
		taken, want int
	}{
		{"1 µs on an idle node", Room{Free: 80_008, Idle: 8}, 0, 800},
		{"1 µs on a node with half a batch", Room{Free: 79_608}, 400, 400},
		{"1 µs on a node with two batches", Room{Free: 78_408}, 1600, 0},
		{"100 µs on an idle node", Room{Free: 808, Idle: 8}, 0, 8},
		{"100 µs on a busy node", Room{Free: 800}, 8, 0},
	} {
		if got := test.room.InBatches(test.taken); got != (Room{Free: test.room.Free, Idle: test.want}) {
			t.Errorf("%s: the room is %+v, want %d tasks at once", test.name, got, test.want)
		}
	}
}
