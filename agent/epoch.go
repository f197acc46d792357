package agent

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// reportPreviousEpoch logs the jobs and actors that were lost if the node's previous epoch did not shut down cleanly.
// It must be called before the new epoch registers, because the control plane then marks them dead. Errors are only
// logged and do not prevent the start.
func (a *Agent) reportPreviousEpoch(ctx context.Context) {
	cp := a.records
	got, err := cp.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: a.dir.node[:]}},
	})
	if err != nil {
		a.log.Warn("cannot read what this node ran before its restart", "error", err)
		return
	}
	if len(got.GetRecords()) == 0 {
		return // This is the first epoch.
	}
	last := got.GetRecords()[0].GetNode()
	a.previousEpoch = last
	if s := last.GetStatus(); s != mobulav1.NodeStatus_NODE_STATUS_ALIVE &&
		s != mobulav1.NodeStatus_NODE_STATUS_DRAINING {
		return // This is the first epoch, or the previous one shut down cleanly.
	}
	jobs, actors := 0, 0
	count := func(of *mobulav1.NodeRef, n *int) {
		if bytes.Equal(of.GetNodeId(), a.dir.node[:]) {
			*n++
		}
	}
	err = errors.Join(
		eachLive(ctx, cp, mobulav1.Table_TABLE_JOBS, func(r *mobulav1.Record) { count(r.GetJob().GetNode(), &jobs) }),
		eachLive(ctx, cp, mobulav1.Table_TABLE_ACTORS, func(r *mobulav1.Record) {
			count(r.GetActor().GetNode(), &actors)
		}),
	)
	if err != nil {
		a.log.Warn("cannot read what this node ran before its restart", "error", err)
		return
	}
	a.log.Warn("this node did not shut down cleanly; the work that it ran is lost",
		"pid", last.GetPid(), "epoch", last.GetRef().GetEpoch(), "jobs", jobs, "actors", actors)
}

// eachLive calls visit for each live record of a table.
func eachLive(
	ctx context.Context, cp mobulav1.ControlPlaneServiceClient, table mobulav1.Table, visit func(*mobulav1.Record),
) error {
	r := &mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: table}, LiveOnly: true}
	for {
		page, err := cp.ListRecords(ctx, r)
		if err != nil {
			return fmt.Errorf("list %v: %w", table, err)
		}
		for _, record := range page.GetRecords() {
			visit(record)
		}
		if r.PageToken = page.GetNextPageToken(); len(r.PageToken) == 0 {
			return nil
		}
	}
}

// forgetMembers marks the members from a previous epoch dead if this node is now standalone. Nothing monitors them, and
// they cannot reach this node.
func (a *Agent) forgetMembers(ctx context.Context) error {
	if a.cluster != nil {
		return nil
	}
	var left []*mobulav1.NodeRef
	err := eachLive(ctx, a.records, mobulav1.Table_TABLE_NODES, func(r *mobulav1.Record) {
		if ref := r.GetNode().GetRef(); !bytes.Equal(ref.GetNodeId(), a.dir.node[:]) {
			left = append(left, ref)
		}
	})
	if err != nil || len(left) == 0 {
		return err
	}
	return markDead(ctx, a.records, false, mobulav1.CauseKind_CAUSE_KIND_CRASHED,
		"its head was restarted without a port for other nodes", left...)
}

// recordShutdown tells the control plane that this epoch of the node shut down cleanly.
func (a *Agent) recordShutdown(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return RecordShutdown(ctx, a.records, a.refOf(), a.cluster != nil)
}

// RecordShutdown tells a control plane that an epoch of a node shut down cleanly. inCluster is false for a standalone
// node.
func RecordShutdown(
	ctx context.Context, cp mobulav1.ControlPlaneServiceClient, ref *mobulav1.NodeRef, inCluster bool,
) error {
	if err := markDead(ctx, cp, inCluster, mobulav1.CauseKind_CAUSE_KIND_EXITED,
		"the node was shut down", ref); err != nil {
		return fmt.Errorf("record the node's shutdown: %w", err)
	}
	return nil
}

// markDead marks the given epochs of nodes dead. With drain, it first marks them as draining, so that their actors use
// no restarts.
func markDead(
	ctx context.Context,
	cp mobulav1.ControlPlaneServiceClient,
	drain bool,
	kind mobulav1.CauseKind,
	why string,
	nodes ...*mobulav1.NodeRef,
) error {
	var client [16]byte
	_, _ = rand.Read(client[:]) // never fails: crypto/rand ends the process instead
	b := &mobulav1.Batch{ClientId: client[:]}
	for _, ref := range nodes {
		if drain {
			b.Commands = append(b.Commands,
				&mobulav1.Command{Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: ref}}})
		}
		dead := &mobulav1.MarkNodeDead{Ref: ref, Cause: &mobulav1.Cause{Kind: kind, Message: why, Node: ref}}
		b.Commands = append(b.Commands, &mobulav1.Command{Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: dead}})
	}
	for i, c := range b.GetCommands() {
		c.Sequence = uint64(i + 1)
	}
	resp, err := cp.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: b})
	if err != nil {
		return err
	}
	for _, r := range resp.GetResult().GetResults() {
		switch r.GetCode() {
		case mobulav1.ResultCode_RESULT_CODE_OK, mobulav1.ResultCode_RESULT_CODE_NOT_FOUND,
			mobulav1.ResultCode_RESULT_CODE_STALE:
			// The last two codes mean that this epoch stopped before it registered.
		default:
			return errors.New(r.GetMessage())
		}
	}
	return nil
}
