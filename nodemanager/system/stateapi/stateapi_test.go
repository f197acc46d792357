package stateapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// fakeLoop is a node's lock, without a node.
type fakeLoop struct{ sync.Mutex }

func (*fakeLoop) Go(func()) bool { return false }

// fakeSource builds the row of a task from its key. Four or five such rows fill a page. Its other methods panic.
type fakeSource struct{ Source }

func (fakeSource) Row(item any) proto.Message {
	//nolint:forcetypeassert,errcheck // the test adds only keys
	return &mobulav1.TaskInfo{SubmittedUnixNs: item.(int64), Error: strings.Repeat("x", pageBytes/4)}
}

// fakeNode returns a node without peers, which knows no ids.
func fakeNode() *Node {
	return &Node{
		Loop:    new(fakeLoop),
		Source:  fakeSource{},
		Peers:   new(Peers),
		Explain: func([]byte, bool) Explanation { return Explanation{} },
	}
}

func TestShortlistKeepsWhatSortingAllWouldKeep(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(1, 20).Draw(t, "limit")
		keys := rapid.SliceOfN(rapid.Int64Range(-5, 5), 0, 100).Draw(t, "keys")
		list, err := newShortlist(uint32(limit), nil)
		if err != nil {
			t.Fatal(err)
		}
		order := make([]int, len(keys))
		for i, key := range keys {
			order[i] = i
			list.add(key, binary.BigEndian.AppendUint16(nil, uint16(i)), i)
			if rapid.Bool().Draw(t, "pause") {
				list.trim()
			}
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(keys[a], keys[b]) })
		list.cut()
		var got []int
		for _, c := range list.kept {
			got = append(got, c.item.(int)) //nolint:errcheck // the test adds only ints
		}
		if want := order[:min(limit, len(order))]; !slices.Equal(got, want) {
			t.Errorf("kept %v, want %v", got, want)
		}
		if list.total != uint64(len(keys)) {
			t.Errorf("total %d of %d", list.total, len(keys))
		}
	})
}

func TestPagesTogetherAreTheWholeList(t *testing.T) {
	t.Parallel()
	n := fakeNode()
	rapid.Check(t, func(t *rapid.T) {
		keys := rapid.SliceOfN(rapid.Int64Range(-5, 5), 0, 40).Draw(t, "keys")
		limit := rapid.IntRange(1, 50).Draw(t, "limit")
		var got, want []int64
		var token []byte
		for {
			list, err := newShortlist(uint32(limit-len(got)), token)
			if err != nil {
				t.Fatal(err)
			}
			for i, key := range keys {
				list.add(key, []byte{byte(i)}, key)
			}
			rows, next, err := n.page(context.Background(), list)
			if err != nil {
				t.Fatal(err)
			}
			for _, row := range typed[*mobulav1.TaskInfo](rows) {
				got = append(got, row.GetSubmittedUnixNs())
			}
			if token = next; token == nil {
				break
			}
		}
		want = slices.Sorted(slices.Values(keys))
		if want = want[:min(limit, len(want))]; !slices.Equal(got, want) {
			t.Errorf("the pages have %v, want %v", got, want)
		}
	})
	if _, err := newShortlist(1, []byte("short")); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a malformed page token: %v", err)
	}
}

func TestTextsInRowsAreCutBetweenCharacters(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("é", textMax)
	if got := Shorten(long); len(got) > textMax || !utf8.ValidString(got) || !strings.HasSuffix(got, "…") {
		t.Errorf("%d bytes, valid %v", len(got), utf8.ValidString(got))
	}
	if got := Shorten("short"); got != "short" {
		t.Errorf("short became %q", got)
	}
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	t.Parallel()
	s := New(Config{})
	if _, err := s.ListTasks(t.Context(), &mobulav1.ListTasksRequest{}); status.Code(err) != codes.Unavailable {
		t.Errorf("before there is a node: %v", err)
	}
	s.Attach(fakeNode())
	long := strings.Repeat("x", filterMax+1)
	for name, call := range map[string]func() error{
		"limit": func() error {
			_, err := s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{Limit: limitMax + 1})
			return err
		},
		"job": func() error {
			_, err := s.ListWorkers(t.Context(), &mobulav1.ListWorkersRequest{JobId: []byte("short")})
			return err
		},
		"function": func() error {
			_, err := s.ListTasks(t.Context(), &mobulav1.ListTasksRequest{Function: long})
			return err
		},
		"class": func() error {
			_, err := s.ListActors(t.Context(), &mobulav1.ListActorsRequest{Class: long})
			return err
		},
		"id": func() error {
			_, err := s.Explain(t.Context(), &mobulav1.ExplainRequest{Id: []byte("short")})
			return err
		},
	} {
		if err := call(); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := s.Explain(t.Context(),
		&mobulav1.ExplainRequest{Id: make([]byte, id.ObjectSize)}); status.Code(err) != codes.NotFound {
		t.Errorf("unknown object: %v", err)
	}
	if _, err := s.Shutdown(t.Context(), &mobulav1.ShutdownRequest{}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("shutdown of a driver's node: %v", err)
	}
}
