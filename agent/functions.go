package agent

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// EachFunction calls visit for each function that the control plane has recorded for a job, or for all jobs if job is
// empty.
func (c *Client) EachFunction(ctx context.Context, job []byte, visit func(*mobulav1.FunctionRecord)) error {
	return eachLive(ctx, mobulav1.NewControlPlaneServiceClient(c.conn),
		mobulav1.Table_TABLE_FUNCTIONS, func(r *mobulav1.Record) {
			if f := r.GetFunction(); bytes.HasPrefix(f.GetJobId(), job) && len(f.GetSchema()) == 0 {
				visit(f)
			}
		})
}

// Schemas returns the schemas that the control plane has recorded for a job, sorted by module.
func (c *Client) Schemas(ctx context.Context, job []byte) ([]*schemav1.Schema, error) {
	var schemas []*schemav1.Schema
	var malformed error
	err := eachLive(ctx, mobulav1.NewControlPlaneServiceClient(c.conn),
		mobulav1.Table_TABLE_FUNCTIONS, func(r *mobulav1.Record) {
			if f := r.GetFunction(); bytes.HasPrefix(f.GetJobId(), job) && len(f.GetSchema()) > 0 {
				s := new(schemav1.Schema)
				schemas, malformed = append(schemas, s), errors.Join(malformed, proto.Unmarshal(f.GetSchema(), s))
			}
		})
	slices.SortStableFunc(schemas, func(a, b *schemav1.Schema) int {
		return strings.Compare(a.GetModule(), b.GetModule())
	})
	return schemas, errors.Join(err, malformed)
}
