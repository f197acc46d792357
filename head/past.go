package head

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// reportPast says what died with the node's last life if that ended without a word. It must be called before the new life registers, which
// makes the control plane draw the consequences. Trouble is logged: the past is no reason not to start.
func (h *Head) reportPast(ctx context.Context) {
	cp := h.records
	got, err := cp.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: h.dir.node[:]}}})
	if err != nil {
		h.log.Warn("what the last life of this node left behind cannot be read", "error", err)
		return
	}
	if len(got.GetRecords()) == 0 {
		return // its first life
	}
	last := got.GetRecords()[0].GetNode()
	if s := last.GetStatus(); s != mobulav1.NodeStatus_NODE_STATUS_ALIVE && s != mobulav1.NodeStatus_NODE_STATUS_DRAINING {
		return // the first life, or the last one ended in order
	}
	jobs, actors := 0, 0
	count := func(of *mobulav1.NodeRef, n *int) {
		if bytes.Equal(of.GetNodeId(), h.dir.node[:]) {
			*n++
		}
	}
	err = errors.Join(
		eachLive(ctx, cp, mobulav1.Table_TABLE_JOBS, func(r *mobulav1.Record) { count(r.GetJob().GetNode(), &jobs) }),
		eachLive(ctx, cp, mobulav1.Table_TABLE_ACTORS, func(r *mobulav1.Record) { count(r.GetActor().GetNode(), &actors) }),
	)
	if err != nil {
		h.log.Warn("what the last life of this node left behind cannot be read", "error", err)
		return
	}
	h.log.Warn("the last life of this node ended without a word; what it ran is lost",
		"pid", last.GetPid(), "epoch", last.GetRef().GetEpoch(), "jobs", jobs, "actors", actors)
}

// eachLive goes through the records of a table that are not of something ended.
func eachLive(ctx context.Context, cp mobulav1.ControlPlaneServiceClient, table mobulav1.Table, visit func(*mobulav1.Record)) error {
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

// forgetMembers marks the members of an earlier life dead, if this head is alone: nobody watches them, and they cannot reach it.
func (h *Head) forgetMembers(ctx context.Context) error {
	if h.cluster != nil {
		return nil
	}
	var left []*mobulav1.NodeRef
	err := eachLive(ctx, h.records, mobulav1.Table_TABLE_NODES, func(r *mobulav1.Record) {
		if ref := r.GetNode().GetRef(); !bytes.Equal(ref.GetNodeId(), h.dir.node[:]) {
			left = append(left, ref)
		}
	})
	if err != nil || len(left) == 0 {
		return err
	}
	return h.markDead(ctx, mobulav1.CauseKind_CAUSE_KIND_CRASHED, "its head was started again without a port for other nodes", left...)
}

// recordEnd tells the control plane that this life of the node ended in order.
func (h *Head) recordEnd() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if err := h.markDead(ctx, mobulav1.CauseKind_CAUSE_KIND_EXITED, "the node was shut down", h.refOf()); err != nil {
		return fmt.Errorf("record the end of the node: %w", err)
	}
	return nil
}

// markDead records the ends of lives of nodes.
func (h *Head) markDead(ctx context.Context, kind mobulav1.CauseKind, why string, nodes ...*mobulav1.NodeRef) error {
	var client [16]byte
	_, _ = rand.Read(client[:]) // never fails: crypto/rand ends the process instead
	b := &mobulav1.Batch{ClientId: client[:]}
	for i, ref := range nodes {
		dead := &mobulav1.MarkNodeDead{Ref: ref, Cause: &mobulav1.Cause{Kind: kind, Message: why, Node: ref}}
		b.Commands = append(b.Commands, &mobulav1.Command{Sequence: uint64(i + 1), Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: dead}})
	}
	resp, err := h.records.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: b})
	if err != nil {
		return err
	}
	for _, r := range resp.GetResult().GetResults() {
		switch r.GetCode() {
		case mobulav1.ResultCode_RESULT_CODE_OK, mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, mobulav1.ResultCode_RESULT_CODE_STALE:
			// The last two: this life ended before it had registered.
		default:
			return errors.New(r.GetMessage())
		}
	}
	return nil
}
