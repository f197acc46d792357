package stateapi

import (
	"cmp"
	"encoding/binary"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// shareOf returns the response of a node that has these workers, if a page has room for that many rows.
func shareOf(
	t *rapid.T, workers []*mobulav1.WorkerInfo, limit uint32, token []byte, room int,
) *mobulav1.ListWorkersResponse {
	list, err := newShortlist(limit, token)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range workers {
		list.add(w.GetStartedUnixNs(), w.GetWorkerId(), w)
	}
	list.cut()
	a := &mobulav1.ListWorkersResponse{Total: list.total}
	for i, c := range list.kept {
		if i == room {
			a.NextPageToken = list.kept[i-1].token()
			break
		}
		//nolint:forcetypeassert,errcheck // they were added above
		a.Workers = append(a.Workers, c.item.(*mobulav1.WorkerInfo))
	}
	return a
}

func TestPagesOfAllNodesHaveEachRowOnceInOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		nodes := make([][]*mobulav1.WorkerInfo, rapid.IntRange(1, 4).Draw(t, "nodes"))
		var all []*mobulav1.WorkerInfo
		for i := range rapid.IntRange(0, 30).Draw(t, "workers") {
			w := &mobulav1.WorkerInfo{
				WorkerId:      binary.BigEndian.AppendUint64(nil, uint64(i)),
				StartedUnixNs: rapid.Int64Range(0, 9).Draw(t, "started"),
			}
			at := rapid.IntRange(0, len(nodes)-1).Draw(t, "node")
			nodes[at], all = append(nodes[at], w), append(all, w)
		}
		slices.SortStableFunc(all, func(a, b *mobulav1.WorkerInfo) int {
			return cmp.Compare(a.GetStartedUnixNs(), b.GetStartedUnixNs())
		})
		limit := rapid.IntRange(1, 35).Draw(t, "limit")
		var got []*mobulav1.WorkerInfo
		var token []byte
		for {
			w := &merger[*mobulav1.ListWorkersResponse, *mobulav1.WorkerInfo]{
				rows: (*mobulav1.ListWorkersResponse).GetWorkers,
				key:  func(w *mobulav1.WorkerInfo) (int64, []byte) { return w.GetStartedUnixNs(), w.GetWorkerId() },
			}
			left := uint32(limit - len(got))
			w.list, _ = newShortlist(left, nil) // the limit is valid
			for _, workers := range nodes {
				w.add(shareOf(t, workers, left, token, rapid.IntRange(1, 5).Draw(t, "room")))
			}
			rows, next := w.page()
			if w.total != uint64(len(all)) {
				t.Fatalf("%d workers in all, want %d", w.total, len(all))
			}
			if got, token = append(got, rows...), next; token == nil || len(got) >= limit {
				break
			}
		}
		if want := all[:min(limit, len(all))]; !slices.Equal(got, want) {
			t.Fatalf("got %v\nwant %v", got, want)
		}
	})
}
