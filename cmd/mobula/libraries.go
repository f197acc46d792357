package main

import (
	"context"
	"encoding/hex"
	"encoding/json"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// libraryRow is a status document, with the fields that all libraries set.
type libraryRow struct {
	status      *mobulav1.LibraryStatus
	Name, State string
}

func listLibraries(ctx context.Context, c *agent.Client, q *query) (*listing[libraryRow], error) {
	r, err := c.ListLibraries(ctx, &mobulav1.ListLibrariesRequest{JobId: q.job})
	l := &listing[libraryRow]{total: uint64(len(r.GetStatuses()))}
	l.cover(r.GetCoverage())
	for i, s := range r.GetStatuses() {
		row := libraryRow{status: s}
		_ = json.Unmarshal([]byte(s.GetJson()), &row) // A field of another type stays empty.
		if row.State == "RUNNING" && !s.GetLive() {
			row.State = "ENDED"
		}
		if q.limit == 0 || i < int(q.limit) {
			l.rows = append(l.rows, row)
		}
	}
	return l, err
}

func libraryColumns() []column[libraryRow] {
	return []column[libraryRow]{
		{"LIBRARY", "library", func(r libraryRow) any { return r.status.GetLibrary() }},
		{"STATE", "state", func(r libraryRow) any { return state(shortName(r.State)) }},
		{"UPDATED", "updated", func(r libraryRow) any { return stamp(r.status.GetUpdatedUnixNs()) }},
		{"JOB", "job_id", func(r libraryRow) any { return hex.EncodeToString(r.status.GetJobId()) }},
		{"NAME", "name", func(r libraryRow) any { return r.Name }},
		{"", "status", func(r libraryRow) any { return json.RawMessage(r.status.GetJson()) }},
	}
}
