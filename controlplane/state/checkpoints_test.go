package state

import (
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func version(incarnation uint32, sequence uint64) *mobulav1.CheckpointVersion {
	return &mobulav1.CheckpointVersion{Incarnation: incarnation, Sequence: sequence}
}

func commit(actor int, v *mobulav1.CheckpointVersion, state string) *mobulav1.Command {
	m := &mobulav1.CommitCheckpoint{ActorId: id16(actor), Version: v}
	if state != "" {
		m.State = &mobulav1.CheckpointState{Version: v, Value: []byte(state)}
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_CommitCheckpoint{CommitCheckpoint: m}}
}

func commitDurably(actor int, previous, v *mobulav1.CheckpointVersion, callers ...uint64) *mobulav1.Command {
	c := commit(actor, v, "")
	m := c.GetCommitCheckpoint()
	m.Durable, m.Previous = true, previous
	for _, caller := range callers {
		m.Callers = append(m.Callers, &mobulav1.CallerRecord{Caller: caller})
	}
	return c
}

func checkpointKey(actor int) *mobulav1.RecordKey {
	return &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: id16(actor)}
}

// wantState checks the state of an actor after a snapshot. An empty state stands for no record.
func (r *rig) wantState(actor int, state string) {
	r.t.Helper()
	got := r.restore().get(checkpointKey(actor)).GetCheckpoint()
	if string(got.GetState().GetValue()) != state || state == "" && got != nil {
		r.t.Fatalf("the checkpoint is %v, want the state %q", got, state)
	}
}

func TestOnlyTheLatestIncarnationCommitsAndOnlyInOrder(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	if got := r.ok(commit(claimed, version(1, 2), "second")); !got.GetHasCheckpoint() {
		t.Errorf("the result is %v", got)
	}
	r.want(mobulav1.ResultCode_RESULT_CODE_STALE, commit(claimed, version(1, 1), "first"))
	r.want(mobulav1.ResultCode_RESULT_CODE_STALE, commit(claimed, version(1, 2), "again"))
	r.ok(commit(claimed, version(2, 0), ""))
	r.want(mobulav1.ResultCode_RESULT_CODE_STALE, commit(claimed, version(1, 3), "late"))
	r.wantState(claimed, "second")
	r.ok(commit(claimed, version(2, 1), ""))
	r.wantState(claimed, "second")
	r.want(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, commit(99, version(1, 1), "nobody's"))
}

func TestADurableCommitMustFollowTheRecordAndReplacesItsCallers(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(commitDurably(claimed, nil, version(1, 1), 7, 8, 9))
	r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, commitDurably(claimed, nil, version(1, 2)))
	next := commitDurably(claimed, version(1, 1), version(1, 3), 7)
	next.GetCommitCheckpoint().ForgottenCallers = []uint64{8}
	r.ok(next)
	var callers []uint64
	for _, c := range r.restore().get(checkpointKey(claimed)).GetCheckpoint().GetCallers() {
		callers = append(callers, c.GetCaller())
	}
	if !slices.Equal(callers, []uint64{9, 7}) {
		t.Errorf("the callers are %v", callers)
	}
}

func TestACheckpointStaysForAsLongAsItsActorMayRestart(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]*mobulav1.Command{
		"a kill": endActor(claimed, true), "no spec": dropSpec(claimed),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := restorableRig(t)
			r.ok(commit(claimed, version(1, 1), "saved"))
			r.ok(nodeDead(4, 1))
			r.ok(finishJob(10))
			r.want(mobulav1.ResultCode_RESULT_CODE_ENDED, commit(claimed, version(1, 2), "late"))
			r.wantState(claimed, "saved")
			r.ok(end)
			r.wantState(claimed, "")
		})
	}
}

func TestTheCheckpointOfALostActorEndsWithItsJob(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	lost := createActor(30, 10, 2, 1, "")
	lost.MaxRestarts = 1
	r.ok(create(lost))
	r.ok(commit(30, version(1, 1), "saved"))
	r.ok(nodeDead(2, 1))
	r.wantState(30, "saved")
	r.ok(finishJob(10))
	r.wantState(30, "")
}

func TestAWaitingActorWithDurableCallsKeepsItsName(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(commitDurably(claimed, nil, version(1, 1)))
	r.ok(nodeDead(4, 1))
	for _, node := range []int{3, 1, 2} {
		r.ok(decline(node))
	}
	r.want(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, detachedActor(31, 10, 1, "restorable"))
	r.ok(endActor(claimed, true))
	r.ok(detachedActor(31, 10, 1, "restorable"))
}

func TestAFullTableKeepsTheEarlierCheckpoint(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(commit(claimed, version(1, 1), "small"))
	r.s.checkpointBytes += MaxCheckpointBytes // It stands for the checkpoints of other actors.
	r.want(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, commit(claimed, version(1, 2), "much larger"))
	r.wantState(claimed, "small")
	r.ok(commit(claimed, version(1, 3), "less"))
}

func TestCheckpointsMoveWithTheirActorsAndAreMerged(t *testing.T) {
	t.Parallel()
	r, child := restorableRig(t), &rig{t: t, s: Empty(1)}
	var actors []int
	for n := 100; n < 140; n++ {
		name := ""
		if n%2 == 0 {
			name = string(id16(n))
		}
		r.ok(create(createActor(n, 10, 1, 1, name)))
		r.ok(commit(n, version(1, 1), string(id16(n))))
		actors = append(actors, n)
	}
	split := func(adopted bool) *mobulav1.Command {
		return &mobulav1.Command{Kind: &mobulav1.Command_Split{Split: &mobulav1.Split{Child: 1, Adopted: adopted}}}
	}
	r.ok(split(false))
	for _, part := range Adoption(r.s.View(), 1, 1) {
		child.batch(OwnBatch(&mobulav1.Command{Kind: &mobulav1.Command_Adopt{Adopt: part}}))
	}
	r.ok(split(true))
	views := Views{r.s.View(), child.s.View()}
	if here, there := r.s.checkpoints.len(), child.s.checkpoints.len(); there == 0 || here+there != len(actors) {
		t.Fatalf("the shards have %d and %d checkpoints", here, there)
	}
	merged := &rig{t: t, s: Merge(views, 1)}
	for _, n := range actors {
		if got, err := views.Get(checkpointKey(n)); err != nil || got.GetCheckpoint() == nil {
			t.Errorf("actor %d has the checkpoint %v, %v", n, got, err)
		}
		merged.wantState(n, string(id16(n)))
	}
}

func TestAFullTableTakesTheCommitsOfReads(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(commit(claimed, version(1, 1), "ab"))
	r.s.checkpointBytes += MaxCheckpointBytes // It stands for the checkpoints of other actors.
	reordered := commitDurably(claimed, version(1, 1), version(1, 2), 7)
	reordered.GetCommitCheckpoint().State = &mobulav1.CheckpointState{Version: version(1, 2), Value: []byte("ba")}
	if got := r.ok(reordered).GetCheckpointTablePercent(); got != 100 {
		t.Errorf("the table is %d per cent full", got)
	}
	r.s.checkpointBytes += CheckpointReserve
	r.want(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, commitDurably(claimed, version(1, 2), version(1, 3), 8))
	r.ok(commitDurably(claimed, version(1, 2), version(1, 1000))) // This version takes one more byte.
}

func TestARecordSaysWhenItsStateWasNew(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	large := func(sequence uint64, digest string) *mobulav1.Command {
		c := commit(claimed, version(1, sequence), "large")
		state := c.GetCommitCheckpoint().GetState()
		state.Size, state.Digest = 1<<20, []byte(digest)
		return c
	}
	var want int64
	for i, step := range []struct {
		command *mobulav1.Command
		isNew   bool
	}{
		{commit(claimed, version(1, 1), ""), false},
		{commit(claimed, version(1, 2), "one"), true},
		{commit(claimed, version(1, 3), ""), false},
		{commit(claimed, version(1, 4), "one"), false},
		{large(5, "first"), true},
		{large(6, "first"), false},
		{large(7, "second"), true},
	} {
		if r.ok(step.command); step.isNew {
			want = r.now
		}
		if got := r.restore().get(checkpointKey(claimed)).GetCheckpoint().GetStateUnixNs(); got != want {
			t.Errorf("after step %d, the time is %d, want %d", i, got, want)
		}
	}
}
