package jobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// scanner lists the unfinished records, and reads only those that have changed since its last scan. It belongs to one
// goroutine.
type scanner struct {
	store *store
	known map[string]scanned // by id
}

// scanned is what a scanner remembers of a record.
type scanned struct {
	revision   uint64
	unreadable bool
	unfinished *submission.Stored
}

// scan returns the unfinished records, the oldest first. complete is false if there is a record that this version
// cannot read.
func (c *scanner) scan(ctx context.Context) (unfinished []submission.Stored, complete bool, err error) {
	revisions, err := c.store.revisions(ctx)
	if err != nil {
		return nil, false, err
	}
	if c.known == nil {
		c.known = make(map[string]scanned)
	}
	maps.DeleteFunc(c.known, func(id string, k scanned) bool { return k.revision != revisions[id] })
	complete = true
	for id, revision := range revisions {
		k, ok := c.known[id]
		if !ok {
			stored, err := c.store.get(ctx, id)
			k = scanned{revision: revision, unreadable: errors.Is(err, errUnreadable)}
			if err != nil && !k.unreadable && !errors.Is(err, errNotFound) {
				return nil, false, err
			}
			if err == nil && !stored.Status.Final() {
				k.unfinished = &stored
			}
			c.known[id] = k
		}
		if complete = complete && !k.unreadable; k.unfinished != nil {
			unfinished = append(unfinished, *k.unfinished)
		}
	}
	slices.SortFunc(unfinished, func(a, b submission.Stored) int {
		return cmp.Or(cmp.Compare(a.StartMS, b.StartMS), cmp.Compare(a.Arrival, b.Arrival))
	})
	return unfinished, complete, nil
}
