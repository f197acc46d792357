package service

import (
	"context"
	"errors"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// The functions in this file access the records and keys that nodes keep in the control plane for themselves. Those
// that take a context block, and must be called without the lock.

// keepsDetached reports whether detached actors and placement groups can outlive this epoch of the node.
func keepsDetached(sh *shared) bool { return sh.cfg.Network != nil || sh.cfg.Persistent }

// readRecord returns one record of the control plane. The record is empty if it does not exist.
func readRecord(ctx context.Context, sh *shared, key *mobulav1.RecordKey) (*mobulav1.Record, error) {
	resp, err := sh.cfg.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
	if err != nil {
		return nil, err
	}
	return resp.GetRecords()[0], nil
}

// readKey returns a key, or nil if it does not exist.
func readKey(ctx context.Context, sh *shared, namespace, name string) (*mobulav1.KeyRecord, error) {
	r, err := readRecord(ctx, sh,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace, Name: name})
	return r.GetKey(), err
}

// keysOf returns the keys of a namespace in order. Their values are left out unless values is set.
func keysOf(ctx context.Context, sh *shared, namespace string, values bool) ([]*mobulav1.KeyRecord, error) {
	req := &mobulav1.ListRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace}, KeysOnly: !values,
	}
	var keys []*mobulav1.KeyRecord
	for {
		page, err := sh.cfg.ControlPlane.ListRecords(ctx, req)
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

// putKeyCommand returns the command that writes a key. If version is not 0, the key must have that version.
func putKeyCommand(namespace, name string, value []byte, version uint64) *mobulav1.Command {
	put := &mobulav1.PutKey{Namespace: namespace, Key: name, Value: value, Version: version}
	if version != 0 {
		put.Condition = mobulav1.PutKey_CONDITION_VERSION
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}
}

// deleteKeyCommand returns the command that deletes a key. If version is not 0, the key must have that version.
func deleteKeyCommand(namespace, name string, version uint64) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_DeleteKey{
			DeleteKey: &mobulav1.DeleteKey{Namespace: namespace, Key: name, Version: version},
		},
	}
}

// applyKeyCommand applies a command on a key, and waits for the outcome.
func applyKeyCommand(ctx context.Context, r *recorder.Recorder, c *mobulav1.Command) error {
	reply := new(mobulav1.Reply)
	if r.Apply(ctx, c, reply); reply.GetError() != nil {
		return errors.New(reply.GetError().GetMessage())
	}
	return nil
}

// actorRecords returns the control plane's records of the actors whose handles are among the objects.
func actorRecords(ctx context.Context, sh *shared, objects []id.Object) (map[id.Object]*mobulav1.ActorRecord, error) {
	const keysPerCall = 256
	records := make(map[id.Object]*mobulav1.ActorRecord)
	handles := slices.DeleteFunc(slices.Clone(objects), func(oid id.Object) bool { return oid.Index() != 0 })
	for part := range slices.Chunk(handles, keysPerCall) {
		req := new(mobulav1.GetRecordsRequest)
		for _, oid := range part {
			req.Keys = append(req.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: oid[:id.TaskSize]})
		}
		resp, err := sh.cfg.ControlPlane.GetRecords(ctx, req)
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
