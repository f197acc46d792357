package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// limitDefault and limitMax bound the number of rows of a list.
	limitDefault, limitMax = 1000, 10_000
	// pageBytes is the size of the rows at which a page is full. The reply to a session may have at most 1 MiB.
	pageBytes = 512 << 10
	// rowsPerLock is how many rows are built before the node's lock is released. That takes about 50 µs.
	rowsPerLock = 64
	// tokenSize is the length of a page token, which holds the key and the id of the page's last row.
	tokenSize = 8 + 20
)

// candidate is a possible row of a page, with its position in the list.
type candidate struct {
	key  int64
	id   [20]byte
	item any // a row, or an item for Source.Row
}

// timeKey returns the key of a row in a list that is ordered by time.
func timeKey(unixNs int64, newestFirst bool) int64 {
	if newestFirst {
		return -unixNs
	}
	return unixNs
}

// candidateOf returns the position that a page token stands for.
func candidateOf(token []byte) candidate {
	return candidate{key: int64(binary.BigEndian.Uint64(token)), id: [20]byte(token[8:])}
}

// token returns the token of a page that ends with the candidate.
func (c candidate) token() []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(c.key)), c.id[:]...)
}

// compare orders candidates by key, and then by id.
func (c candidate) compare(d candidate) int {
	return cmp.Or(cmp.Compare(c.key, d.key), bytes.Compare(c.id[:], d.id[:]))
}

// shortlist selects the first candidates after a page token, without keeping or sorting all of them.
type shortlist struct {
	limit int
	total uint64 // the number of candidates that were added, including those of earlier pages
	kept  []candidate
	after *candidate // the end of the previous page; nil on the first page
	last  *candidate // later candidates are beyond the limit; nil until the limit is reached
}

// newShortlist validates the limit and the page token of a request, and returns an empty shortlist.
func newShortlist(limit uint32, token []byte) (*shortlist, error) {
	if limit > limitMax {
		return nil, status.Errorf(codes.InvalidArgument, "limit is %d, but at most %d is allowed", limit, limitMax)
	}
	l := &shortlist{limit: cmp.Or(int(limit), limitDefault)}
	if len(token) > 0 {
		if len(token) != tokenSize {
			return nil, status.Errorf(codes.InvalidArgument,
				"page token has %d bytes, want %d: pass the token of the previous page", len(token), tokenSize)
		}
		after := candidateOf(token)
		l.after = &after
	}
	return l, nil
}

// add offers a candidate.
func (l *shortlist) add(key int64, id []byte, item any) {
	c := candidate{key: key, item: item}
	copy(c.id[:], id)
	l.total++
	if l.after != nil && l.after.compare(c) >= 0 {
		return
	}
	if l.last == nil || c.compare(*l.last) < 0 {
		l.kept = append(l.kept, c)
	}
}

// trim calls cut when the shortlist has grown to twice its limit. Sorting is slow, so scans call trim while they do not
// hold the node's lock.
func (l *shortlist) trim() {
	if len(l.kept) >= 2*l.limit {
		l.cut()
	}
}

// cut sorts the candidates, and drops those beyond the limit.
func (l *shortlist) cut() {
	slices.SortFunc(l.kept, candidate.compare)
	if len(l.kept) > l.limit {
		clear(l.kept[l.limit:])
		l.kept = l.kept[:l.limit]
	}
	if len(l.kept) == l.limit {
		last := l.kept[l.limit-1]
		l.last = &last
	}
}

// page builds the rows of a shortlist, and skips items that no longer exist. If the rows do not fit on one page, next
// is the token for the rest.
func (n *Node) page(ctx context.Context, l *shortlist) (rows []proto.Message, next []byte, err error) {
	l.cut()
	n.Loop.Lock()
	defer n.Loop.Unlock()
	size := 0
	for i, c := range l.kept {
		if size > pageBytes {
			return rows, l.kept[i-1].token(), nil
		}
		if (i+1)%rowsPerLock == 0 {
			n.Loop.Unlock()
			err := ctx.Err()
			n.Loop.Lock()
			if err != nil {
				return nil, nil, status.FromContextError(err).Err()
			}
		}
		row, built := c.item.(proto.Message)
		if !built {
			row = n.Source.Row(c.item)
		}
		if row != nil {
			rows = append(rows, row)
			size += proto.Size(row)
		}
	}
	return rows, nil, nil
}

// typed converts the rows of a page to their type.
func typed[R proto.Message](rows []proto.Message) []R {
	out := make([]R, len(rows))
	for i, row := range rows {
		out[i] = row.(R) //nolint:forcetypeassert,errcheck // all rows of a list have one type
	}
	return out
}

// firstRows sorts rows, and returns as many of the first ones as the limit allows and one page holds.
func firstRows[R proto.Message](limit int, rows []R, order func(a, b R) int) []R {
	slices.SortStableFunc(rows, order)
	size := 0
	for i, r := range rows {
		if i == limit || size > pageBytes {
			return rows[:i]
		}
		size += proto.Size(r)
	}
	return rows
}
