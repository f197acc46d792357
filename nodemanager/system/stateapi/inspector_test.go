package stateapi

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestPagesOfMergedLogsHaveEveryLineOnceAndInOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		times := rapid.SliceOfN(rapid.SliceOfDistinct(rapid.Int64Range(1, 30), rapid.ID), 1, 3).Draw(t, "times")
		limit, cursor := rapid.IntRange(1, 4).Draw(t, "limit"), make(logCursor)
		var got []int64
		for more := true; more; {
			var parts []part[*mobulav1.SearchLogsResponse]
			for i, own := range times {
				node := id.Node{byte(i)}
				through, answer := min(30, cursor[node]+rapid.Int64Range(1, 30).Draw(t, "searched")),
					new(mobulav1.SearchLogsResponse)
				for _, at := range own {
					if cursor[node] < at && at <= through {
						answer.Lines = append(answer.Lines, &mobulav1.LogLine{UnixNs: at, NodeId: node[:]})
					}
				}
				answer.More, answer.Cursor = through < 30, logCursor{node: through}.encode()
				parts = append(parts, part[*mobulav1.SearchLogsResponse]{node, answer})
			}
			page := mergeLines(parts, cursor, limit, false)
			for _, l := range page.GetLines() {
				got = append(got, l.GetUnixNs())
			}
			more = page.GetMore()
		}
		if want := slices.Sorted(slices.Values(slices.Concat(times...))); !slices.Equal(got, want) {
			t.Fatalf("got the times %v, want %v", got, want)
		}
	})
}

func TestWhatAPeerHasSpilledCountsForTheCallSitesOfTheFunction(t *testing.T) {
	t.Parallel()
	sites := []*mobulav1.MemoryGroup{
		{Function: "f", StoredBytes: 10, DiskBytes: 4}, {Function: "g", StoredBytes: 9},
		{Function: "f", StoredBytes: 8},
	}
	addRemoteValues(sites, []*mobulav1.MemoryGroup{{Function: "f", DiskBytes: 5}, {Function: "f", DiskBytes: 3}})
	if sites[0].GetDiskBytes() != 10 || sites[1].GetDiskBytes() != 0 || sites[2].GetDiskBytes() != 2 {
		t.Errorf("the call sites are %v", sites)
	}
}

func TestAFullProfileKeepsAllItsTime(t *testing.T) {
	t.Parallel()
	p := new(profile)
	for _, letter := range "abcab" {
		p.add([]string{strings.Repeat(string(letter), stacksBytes/2)}, time.Second)
	}
	if all := p.folded(); !p.truncated || len(all) != 3 || all[0].GetWallNs() != 2e9 ||
		all[2].GetFrames()[0] != otherStacks || all[2].GetWallNs() != 1e9 {
		t.Errorf("the profile has %d stacks, and truncated is %v", len(all), p.truncated)
	}
}

func TestAWorkerThatGivesNoStacksSaysWhy(t *testing.T) {
	t.Parallel()
	for language, want := range map[mobulav1.Language]string{
		mobulav1.Language_LANGUAGE_PYTHON:     "older version of Mobula",
		mobulav1.Language_LANGUAGE_TYPESCRIPT: "Only Go and Python",
	} {
		s := &sampler{target: SampleTarget{Language: language}, row: new(mobulav1.SampledWorker)}
		if s.run(t.Context(), time.Minute, new(profile)); !strings.Contains(s.row.GetError(), want) {
			t.Errorf("%v: %q, want %q", language, s.row.GetError(), want)
		}
	}
}

func TestARequestToStopMustBeUnambiguous(t *testing.T) {
	t.Parallel()
	x := make([]byte, 16)
	for want, r := range map[string]*mobulav1.StopRequest{
		"exactly one":             {JobId: x, TaskId: x, Requester: "a"},
		"must name the requester": {JobId: x},
		"want 16":                 {ActorId: x[:3], Requester: "a"},
		"only to a task":          {ActorId: x, Force: true, Requester: "a"},
		"only to an actor":        {TaskId: x, AllowRestart: true, Requester: "a"},
	} {
		if err := checkStop(r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", r, err, want)
		}
	}
}
