package kernel

import (
	"cmp"
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// KeyValue does one operation on the key-value store. The caller must not hold the lock.
func (qs *QueryServer) KeyValue(ctx context.Context, s *Session, q *mobulav1.KeyValue, r *mobulav1.Reply) error {
	namespace := cmp.Or(q.GetNamespace(), s.Job.Namespace) // A library names its reserved namespace explicitly.
	if keyspace.IsInternal(namespace) || q.GetNamespace() == "" && keyspace.IsReserved(namespace) {
		r.Error = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   fmt.Sprintf("the keys of namespace %q are reserved for Mobula", namespace),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      fmt.Sprintf("use a namespace that does not begin with %q", keyspace.Prefix),
		}
		return nil
	}
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace, Name: q.GetKey()}
	put := &mobulav1.PutKey{Namespace: namespace, Key: q.GetKey(), Value: q.GetValue()}
	switch q.GetOp() {
	case mobulav1.KeyValue_OP_GET:
		record, err := ReadRecord(ctx, qs.Shared, key)
		if err != nil {
			return err
		}
		r.Entries = appendEntry(nil, record)
		return nil
	case mobulav1.KeyValue_OP_LIST:
		return qs.listKeys(ctx, key, r)
	case mobulav1.KeyValue_OP_PUT:
	case mobulav1.KeyValue_OP_PUT_IF_ABSENT:
		put.Condition = mobulav1.PutKey_CONDITION_ABSENT
	case mobulav1.KeyValue_OP_COMPARE_AND_SET:
		put.Condition, put.Version = mobulav1.PutKey_CONDITION_VERSION, q.GetVersion()
	case mobulav1.KeyValue_OP_DELETE:
		qs.recorder.Apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{
			Namespace: namespace, Key: q.GetKey(), Version: q.GetVersion(),
		}}}, r)
		return nil
	default:
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: "unknown operation on a key",
		}
		return nil
	}
	qs.recorder.Apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}, r)
	return nil
}

// keysMax limits how many keys a listing returns.
const keysMax = 10_000

// listKeys lists the keys that have a prefix.
func (qs *QueryServer) listKeys(ctx context.Context, prefix *mobulav1.RecordKey, r *mobulav1.Reply) error {
	req := &mobulav1.ListRecordsRequest{Prefix: prefix, KeysOnly: true}
	for len(r.Entries) < keysMax {
		resp, err := qs.Config.ControlPlane.ListRecords(ctx, req)
		if err != nil {
			return err
		}
		for _, rec := range resp.GetRecords() {
			r.Entries = appendEntry(r.Entries, rec)
		}
		if req.PageToken = resp.GetNextPageToken(); len(req.PageToken) == 0 {
			return nil
		}
	}
	return nil
}

func appendEntry(entries []*mobulav1.KeyValueEntry, rec *mobulav1.Record) []*mobulav1.KeyValueEntry {
	k := rec.GetKey()
	if k == nil {
		return entries
	}
	return append(entries, &mobulav1.KeyValueEntry{Key: k.GetKey(), Value: k.GetValue(), Version: k.GetVersion()})
}
