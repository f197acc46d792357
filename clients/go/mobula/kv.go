package mobula

import (
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// KeyValue is one entry of the key-value table. The control plane stores the table, so it is replicated to all servers
// and survives restarts. Use it for small values, such as settings and addresses: a value has at most 1 MiB, and each
// write is a Raft commit.
type KeyValue struct {
	Key     string
	Value   []byte // empty in a listing
	Version uint64 // grows with each write of the key
}

// GetKey returns the entry of a key in the job's namespace. If there is none, the error is of kind NotFound. GetKey
// sees every write that was acknowledged before the call.
func GetKey(ctx context.Context, key string) (KeyValue, error) {
	entries, err := accessKey(ctx, &mobulav1.KeyValue{Op: mobulav1.KeyValue_OP_GET, Key: key})
	if err != nil {
		return KeyValue{}, err
	}
	if len(entries) == 0 {
		return KeyValue{}, &Error{Kind: NotFound, Message: fmt.Sprintf("key %q does not exist", key)}
	}
	return entries[0], nil
}

// PutKey writes a key and returns its new version.
func PutKey(ctx context.Context, key string, value []byte) (version uint64, err error) {
	return writeKey(ctx, &mobulav1.KeyValue{Op: mobulav1.KeyValue_OP_PUT, Key: key, Value: value})
}

// PutKeyIfAbsent creates a key. If the key exists, the error is of kind AlreadyExists.
func PutKeyIfAbsent(ctx context.Context, key string, value []byte) (version uint64, err error) {
	return writeKey(ctx, &mobulav1.KeyValue{Op: mobulav1.KeyValue_OP_PUT_IF_ABSENT, Key: key, Value: value})
}

// CompareAndSetKey writes a key if it has the given version. If it has another version, the error is of kind
// AlreadyExists.
func CompareAndSetKey(ctx context.Context, key string, value []byte, version uint64) (uint64, error) {
	return writeKey(ctx, &mobulav1.KeyValue{
		Op: mobulav1.KeyValue_OP_COMPARE_AND_SET, Key: key, Value: value, Version: version,
	})
}

// DeleteKey deletes a key. If the key does not exist, the error is of kind NotFound.
func DeleteKey(ctx context.Context, key string) error {
	_, err := accessKey(ctx, &mobulav1.KeyValue{Op: mobulav1.KeyValue_OP_DELETE, Key: key})
	return err
}

// ListKeys returns up to 10,000 keys that begin with prefix, in order and without their values.
func ListKeys(ctx context.Context, prefix string) ([]KeyValue, error) {
	return accessKey(ctx, &mobulav1.KeyValue{Op: mobulav1.KeyValue_OP_LIST, Key: prefix})
}

func writeKey(ctx context.Context, q *mobulav1.KeyValue) (uint64, error) {
	entries, err := accessKey(ctx, q)
	if err != nil || len(entries) == 0 {
		return 0, err
	}
	return entries[0].Version, nil
}

func accessKey(ctx context.Context, q *mobulav1.KeyValue) ([]KeyValue, error) {
	r, err := query(ctx, &mobulav1.Query{Kind: &mobulav1.Query_KeyValue{KeyValue: q}})
	if err != nil {
		return nil, err
	}
	entries := make([]KeyValue, 0, len(r.GetEntries()))
	for _, e := range r.GetEntries() {
		entries = append(entries, KeyValue{Key: e.GetKey(), Value: e.GetValue(), Version: e.GetVersion()})
	}
	return entries, nil
}

// query asks the node.
func query(ctx context.Context, q *mobulav1.Query) (*mobulav1.Reply, error) {
	rt, _ := core.From(ctx)
	if rt == nil {
		return nil, public(core.ErrNoRuntime)
	}
	r, err := rt.Session.Query(ctx, q)
	if err != nil {
		return nil, public(err)
	}
	if r.GetError() != nil {
		return nil, public(core.FromValue(r.GetError()))
	}
	return r, nil
}

// Resources returns the total and the free resources of this node, by name. CPUs, GPUs and custom resources are in
// units, and memory is in bytes. A free amount can briefly be negative, because a blocked task takes its CPU back as
// soon as it resumes. ClusterResources covers all nodes.
func Resources(ctx context.Context) (total, available map[string]float64, err error) {
	r, err := query(ctx, &mobulav1.Query{Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}}})
	if err != nil {
		return nil, nil, err
	}
	return quantities(r.GetTotal()), quantities(r.GetAvailable()), nil
}

// quantities converts fixed-point units.
func quantities(units map[string]int64) map[string]float64 {
	q := make(map[string]float64, len(units))
	for name, u := range units {
		q[name] = float64(u) / unitsPerOne
		if name == "memory" {
			q[name] = float64(u)
		}
	}
	return q
}

// Explain returns a readable explanation of why a ref's task has not finished: what it waits for, where it was
// submitted, and where it runs. If the task is on another node, a second line has that node's explanation.
func Explain(ctx context.Context, ref AnyRef) (string, error) {
	o, err := ref.ref()
	if err != nil {
		return "", public(err)
	}
	if o == nil {
		return "ready: a value of this process", nil
	}
	oid := o.ID()
	r, err := query(ctx, &mobulav1.Query{
		Kind: &mobulav1.Query_Explain{Explain: &mobulav1.ExplainTask{ObjectId: oid[:]}},
	})
	if err != nil {
		return "", err
	}
	return r.GetText(), nil
}
