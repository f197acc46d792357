package kernel

import (
	"context"
	"errors"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// The functions in this file access the records and keys that nodes keep in the control plane for themselves. Those
// that take a context block, and must be called without the lock.

// UntilDone calls attempt until it succeeds or ctx ends. It pauses between two calls, and returns the last error.
func UntilDone(ctx context.Context, attempt func() error) error {
	for retry := backoff.New(RecordRetry, RecordRetryMax); ; {
		if err := attempt(); err == nil || !retry.Wait(ctx) {
			return err
		}
	}
}

// ReadRecord returns one record of the control plane. The record is empty if it does not exist.
func ReadRecord(ctx context.Context, sh *Shared, key *mobulav1.RecordKey) (*mobulav1.Record, error) {
	resp, err := sh.Config.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
	if err != nil {
		return nil, err
	}
	return resp.GetRecords()[0], nil
}

// ReadActor returns the record of an actor, or nil if it does not exist. It does not wait for the commands that this
// node has queued. A caller that must see their effect flushes the recorder first.
func ReadActor(ctx context.Context, sh *Shared, aid id.Actor) (*mobulav1.ActorRecord, error) {
	r, err := ReadRecord(ctx, sh, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]})
	return r.GetActor(), err
}

// ReadKey returns a key, or nil if it does not exist.
func ReadKey(ctx context.Context, sh *Shared, namespace, name string) (*mobulav1.KeyRecord, error) {
	r, err := ReadRecord(ctx, sh,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace, Name: name})
	return r.GetKey(), err
}

// KeysOf returns the keys of a namespace in order. Their values are left out unless values is set.
func KeysOf(ctx context.Context, sh *Shared, namespace string, values bool) ([]*mobulav1.KeyRecord, error) {
	req := &mobulav1.ListRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace}, KeysOnly: !values,
	}
	var keys []*mobulav1.KeyRecord
	for {
		page, err := sh.Config.ControlPlane.ListRecords(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, r := range page.GetRecords() {
			keys = append(keys, r.GetKey())
		}
		if req.PageToken = page.GetNextPageToken(); len(req.PageToken) == 0 {
			return keys, nil
		}
	}
}

// PutKeyCommand returns the command that writes a key. If version is not 0, the key must have that version.
func PutKeyCommand(namespace, name string, value []byte, version uint64) *mobulav1.Command {
	put := &mobulav1.PutKey{Namespace: namespace, Key: name, Value: value, Version: version}
	if version != 0 {
		put.Condition = mobulav1.PutKey_CONDITION_VERSION
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}
}

// DeleteKeyCommand returns the command that deletes a key. If version is not 0, the key must have that version.
func DeleteKeyCommand(namespace, name string, version uint64) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_DeleteKey{
			DeleteKey: &mobulav1.DeleteKey{Namespace: namespace, Key: name, Version: version},
		},
	}
}

// ApplyKeyCommand applies a command on a key, and waits for the outcome.
func ApplyKeyCommand(ctx context.Context, r *recorder.Recorder, c *mobulav1.Command) error {
	reply := new(mobulav1.Reply)
	if r.Apply(ctx, c, reply); reply.GetError() != nil {
		return errors.New(reply.GetError().GetMessage())
	}
	return nil
}

// ActorRecords returns the control plane's records of the actors whose handles are among the objects.
func ActorRecords(ctx context.Context, sh *Shared, objects []id.Object) (map[id.Object]*mobulav1.ActorRecord, error) {
	const keysPerCall = 256
	records := make(map[id.Object]*mobulav1.ActorRecord)
	handles := slices.DeleteFunc(slices.Clone(objects), func(oid id.Object) bool { return oid.Index() != 0 })
	for part := range slices.Chunk(handles, keysPerCall) {
		req := new(mobulav1.GetRecordsRequest)
		for _, oid := range part {
			req.Keys = append(req.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: oid[:id.TaskSize]})
		}
		resp, err := sh.Config.ControlPlane.GetRecords(ctx, req)
		if err != nil {
			return nil, err
		}
		for i, r := range resp.GetRecords() {
			if r.GetActor() != nil {
				records[part[i]] = r.GetActor()
			}
		}
	}
	return records, nil
}
