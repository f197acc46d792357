package head

import (
	"bytes"
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// EachFunction goes through the functions that the control plane has recorded of a job; of all jobs if that is empty.
func (c *Client) EachFunction(ctx context.Context, job []byte, visit func(*mobulav1.FunctionRecord)) error {
	return eachLive(ctx, mobulav1.NewControlPlaneServiceClient(c.conn), mobulav1.Table_TABLE_FUNCTIONS, func(r *mobulav1.Record) {
		if f := r.GetFunction(); bytes.HasPrefix(f.GetJobId(), job) {
			visit(f)
		}
	})
}
