package main

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func functionColumns() []column[*mobulav1.FunctionRecord] {
	type row = *mobulav1.FunctionRecord
	return []column[row]{
		{"JOB", "job_id", func(f row) any { return hex.EncodeToString(f.GetJobId()) }},
		{"FUNCTION", "function", func(f row) any { return f.GetName() }},
		{"SIGNATURE", "", func(f row) any {
			first, _, _ := strings.Cut(f.GetSignature(), "\n")
			return first
		}},
		{"", "signature", func(f row) any { return f.GetSignature() }},
	}
}

func listFunctions(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.FunctionRecord], error) {
	f := new(listing[*mobulav1.FunctionRecord])
	err := c.EachFunction(ctx, q.job, func(r *mobulav1.FunctionRecord) {
		if f.total++; f.total <= uint64(q.limit) || q.limit == 0 {
			f.rows = append(f.rows, r)
		}
	})
	return f, err
}
