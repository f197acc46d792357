package rayapi

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// scanMax limits the rows that one request filters or sums up.
const scanMax = 100_000 // limits.md: scannedRows

// Counts says how complete an answer is.
type Counts struct {
	// Total is the number of rows that the cluster has, apart from those that a node has filtered out.
	Total uint64 `json:"total"`
	// Scanned is how many of them were considered.
	Scanned uint64 `json:"num_after_truncation"`
	// Matching is how many of those pass the filters. The limit may keep some of them out of the answer.
	Matching uint64 `json:"num_filtered"`
	// Missing names the nodes that did not answer, if there are any.
	Missing string `json:"partial_failure_warning"`
	// Warnings is always empty. Ray's clients read it.
	Warnings []string `json:"warnings"`
}

// Answer is the answer of a list or a summary.
type Answer[T any] struct {
	Counts
	// Result is the rows or the summary.
	Result T `json:"result"`
}

// listing is one scan of a resource.
type listing struct {
	*state
	request *http.Request
	filters []Filter
	wanted  int       // the scan stops after this many rows, filtered or not
	visit   func(Row) // gets the rows that pass the filters

	counts  Counts
	missing []string
}

func (l *listing) add(r Row) {
	l.counts.Scanned++
	if !slices.ContainsFunc(l.filters, func(f Filter) bool { return !f.keeps(r) }) {
		l.counts.Matching++
		l.visit(r)
	}
}

// cover notes the nodes that did not answer.
func (l *listing) cover(c *mobulav1.Coverage) {
	for _, node := range c.GetMissing() {
		who := "The other nodes"
		if len(node.GetNodeId()) > 0 {
			who = fmt.Sprintf("Node %x", node.GetNodeId())
		}
		if sentence := fmt.Sprintf("%s did not answer: %s.", who, node.GetReason()); !slices.Contains(l.missing,
			sentence) {
			l.missing = append(l.missing, sentence)
		}
	}
	l.counts.Missing = strings.Join(l.missing, " ")
}

// required returns the value that a filter requires of a column, in upper case, or "".
func (l *listing) required(column string) string {
	for _, f := range l.filters {
		if f.Column == column && !f.Negated {
			return strings.ToUpper(f.Value)
		}
	}
	return ""
}

// requiredID returns the id that a filter requires of a column, so that the nodes can apply the filter. It is nil if
// there is no valid id.
func (l *listing) requiredID(column string, bytes int) []byte {
	if id, err := hex.DecodeString(l.required(column)); err == nil && len(id) == bytes {
		return id
	}
	return nil
}

// requiredState returns the state that a filter requires, or the zero value.
func requiredState[S comparable](l *listing, names map[S]string) (state S) {
	for s, name := range names {
		if name == l.required("state") {
			state = s
		}
	}
	return state
}

// page is the answer of an RPC that lists something.
type page interface {
	GetTotal() uint64
	GetCoverage() *mobulav1.Coverage
}

// scanPages adds the rows of as many pages as the listing wants.
func scanPages[P page, T any](
	l *listing, ask func(limit uint32, token []byte) (P, error), items func(P) []T, row func(T) Row,
) error {
	var token []byte
	for {
		p, err := ask(uint32(min(LimitMax, l.wanted-int(l.counts.Scanned))), token)
		if err != nil {
			return err
		}
		for _, item := range items(p) {
			l.add(row(item))
		}
		l.cover(p.GetCoverage())
		paged, hasPages := any(p).(interface{ GetNextPageToken() []byte })
		if hasPages {
			token = paged.GetNextPageToken()
		}
		if full := len(items(p)) > 0 && int(l.counts.Scanned) >= l.wanted; full || len(token) == 0 {
			l.counts.Total = max(p.GetTotal(), l.counts.Scanned)
			if hasPages && !full { // The list is complete. It may have grown meanwhile, which is no truncation.
				l.counts.Total = l.counts.Scanned
			}
			return nil
		}
	}
}

// addresses returns the IP addresses of the nodes by their ids.
func (s *state) addresses(ctx context.Context) (map[string]string, error) {
	found, err := s.node.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: LimitMax})
	addresses := make(map[string]string)
	for _, n := range slices.Backward(found.GetNodes()) { // The newest epoch of a node comes first, and counts.
		addresses[string(n.GetRecord().GetRef().GetNodeId())] = addressOf(n.GetRecord())
	}
	return addresses, err
}
