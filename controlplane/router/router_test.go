package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

var errLost = errors.New("lost")

// fake is a shard without Raft, which loses requests and answers when told to.
type fake struct {
	mu sync.Mutex
	*state.State
	random int // Halves of writes until one is lost; 0 is never.
}

func (f *fake) loses() bool {
	f.random--
	return f.random == 0
}

func (f *fake) Apply(_ context.Context, b *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := state.ValidateBatch(b); err != nil || f.loses() {
		return nil, errors.Join(err, errLost)
	}
	out, err := f.State.Apply(&mobulav1.LogEntry{
		Version: state.EntryVersion, Batches: []*mobulav1.Batch{proto.CloneOf(b)},
	})
	if err != nil || f.loses() {
		return nil, errors.Join(err, errLost)
	}
	return out.Results[0], nil
}

func (f *fake) Linearizable(context.Context) (*state.View, error) { return f.Stale(), nil }

func (f *fake) Stale() *state.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.View()
}

// rig is a router over fakes.
type rig struct {
	*Router
	t     rapid.TB
	fakes []*fake
}

func newRig(t rapid.TB) *rig {
	r := &rig{t: t, fakes: []*fake{{State: state.Empty(0)}}}
	r.Router = New(func() (shards []Shard) {
		for _, f := range r.fakes {
			shards = append(shards, f)
		}
		return shards
	}, 0)
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// addShard adds a shard that does not serve yet.
func (r *rig) addShard(ctx context.Context) {
	r.fakes = append(r.fakes, &fake{State: state.Empty(uint32(len(r.fakes)))})
	r.must(r.Edit(ctx, func(l *mobulav1.Layout) error {
		l.Shards = append(l.Shards, &mobulav1.ShardRecord{Founders: []string{"server"}})
		return nil
	}))
}

// restart replaces a shard by what its snapshot holds.
func (r *rig) restart(f *fake) {
	var snapshot bytes.Buffer
	r.must(f.View().WriteSnapshot(&snapshot))
	s, err := state.Restore(&snapshot)
	r.must(err)
	f.State, f.random = s, 0
}

// spread lists the tables that are spread, without revisions, which each shard counts for itself, and without specs.
func (r *rig) spread(views state.Views) (records []string) {
	for _, table := range []mobulav1.Table{mobulav1.Table_TABLE_ACTORS, mobulav1.Table_TABLE_LINEAGE} {
		req := &mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: table}, PageSize: 3}
		for more := true; more; more = req.PageToken != nil {
			page, next, err := views.List(req)
			r.must(err)
			req.PageToken = next
			for _, listed := range page {
				record, err := views.Get(state.KeyOf(listed))
				r.must(err)
				if record = proto.CloneOf(record); record.GetActor() != nil {
					record.GetActor().EndedRevision, record.GetActor().Spec = 0, nil
				}
				records = append(records, record.String())
			}
		}
	}
	return records
}

func id16(n int) []byte { return fmt.Appendf(nil, "%016d", n) }

func register(node int) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_RegisterNode{
			RegisterNode: &mobulav1.RegisterNode{Ref: &mobulav1.NodeRef{NodeId: id16(node)}},
		},
	}
}

func startJob(job int, at *mobulav1.NodeRef) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_StartJob{StartJob: &mobulav1.StartJob{JobId: id16(job), Namespace: "ns", Node: at}},
	}
}

func finishJob(job int, why string) *mobulav1.Command {
	return &mobulav1.Command{Kind: &mobulav1.Command_FinishJob{FinishJob: &mobulav1.FinishJob{
		JobId:  id16(job),
		Status: mobulav1.JobStatus_JOB_STATUS_FAILED,
		Cause:  &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Message: why},
	}}}
}

func drawCommand(t *rapid.T, v *state.View) *mobulav1.Command {
	n := func(label string, from, to int) int { return rapid.IntRange(from, to).Draw(t, label) }
	node, job, actor := n("node", 1, 2), n("job", 10, 12), n("actor", 20, 31)
	known, _ := v.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: id16(node)})
	at := &mobulav1.NodeRef{NodeId: id16(node), Epoch: known.GetNode().GetRef().GetEpoch()}
	crashed := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED}
	switch n("kind", 0, 15) {
	case 0, 1, 2, 3:
		c := &mobulav1.CreateActor{
			ActorId: id16(actor), JobId: id16(job), Class: "C", Node: at, MaxRestarts: 1, Detached: actor%6 == 0,
		}
		c.OutlivesDriver = actor%2 == 1
		if actor%6 == 1 {
			c.Namespace, c.Name = "ns", "name"
		}
		return &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: c}}
	case 4, 5, 6:
		return &mobulav1.Command{
			Kind: &mobulav1.Command_MarkActorAlive{
				MarkActorAlive: &mobulav1.MarkActorAlive{
					ActorId: id16(actor), Incarnation: 1, Node: at, WorkerId: id16(0),
				},
			},
		}
	case 7:
		return &mobulav1.Command{
			Kind: &mobulav1.Command_MarkActorDead{
				MarkActorDead: &mobulav1.MarkActorDead{ActorId: id16(actor), Incarnation: 1, Cause: crashed},
			},
		}
	case 8, 9:
		records := []*mobulav1.LineageRecord{
			{TaskId: id16(100*job + actor), JobId: id16(job)}, {TaskId: id16(100*job + actor + 1), JobId: id16(job)},
		}
		return &mobulav1.Command{Kind: &mobulav1.Command_PutLineage{PutLineage: &mobulav1.PutLineage{Records: records}}}
	case 10:
		return &mobulav1.Command{
			Kind: &mobulav1.Command_DeleteLineage{
				DeleteLineage: &mobulav1.DeleteLineage{TaskIds: append(id16(100*job+actor), id16(100*job+actor+2)...)},
			},
		}
	case 11:
		return finishJob(job, "")
	case 12:
		return register(node)
	case 13:
		return &mobulav1.Command{
			Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: &mobulav1.MarkNodeDead{Ref: at, Cause: crashed}},
		}
	case 14:
		return &mobulav1.Command{Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: at}}}
	default:
		return startJob(job, at)
	}
}

// TestShardsBehaveAsOne gives the same batches to one shard, and to a router whose shards split, lose messages and
// start from snapshots.
func TestShardsBehaveAsOne(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	rapid.Check(t, func(t *rapid.T) {
		r, one, sequence := newRig(t), &fake{State: state.Empty(0)}, uint64(0)
		commands := []*mobulav1.Command{
			register(1), register(2), startJob(10, &mobulav1.NodeRef{NodeId: id16(1), Epoch: 1}),
		}
		for range 12 {
			batch := &mobulav1.Batch{ClientId: id16(0), Acked: sequence, Commands: commands}
			for _, c := range commands {
				sequence++
				c.Sequence = sequence
			}
			if rapid.IntRange(0, 2).Draw(t, "split") == 0 {
				r.addShard(ctx)
			}
			for _, f := range r.fakes {
				f.random = rapid.IntRange(0, 6).Draw(t, "luck")
			}
			if rapid.Bool().Draw(t, "split first") {
				_ = r.Split(ctx) // Any of these may stop half way.
			}
			_, _ = r.Apply(ctx, batch)
			_ = r.Split(ctx)
			for _, f := range r.fakes {
				r.restart(f)
			}
			r.must(r.Split(ctx))
			got, err := r.Apply(ctx, batch)
			r.must(err)
			want, err := one.Apply(ctx, batch)
			r.must(err)
			for i, c := range commands {
				if got.GetResults()[i].GetCode() != want.GetResults()[i].GetCode() {
					t.Fatalf("%v: %v, but one shard says %v", c, got.GetResults()[i], want.GetResults()[i])
				}
			}
			commands = nil
			for range rapid.IntRange(1, 8).Draw(t, "commands") {
				c := drawCommand(t, one.View())
				if made := c.GetCreateActor(); made != nil && !state.Spread(c) { // The exception that Apply names.
					commands = slices.DeleteFunc(commands, func(early *mobulav1.Command) bool {
						return bytes.Equal(early.GetMarkActorAlive().GetActorId(), made.GetActorId()) ||
							bytes.Equal(early.GetMarkActorDead().GetActorId(), made.GetActorId())
					})
				}
				commands = append(commands, c)
			}
		}
		views, err := r.Read(ctx, true)
		r.must(err)
		want := r.spread(state.Views{one.View()})
		for _, got := range [][]string{r.spread(views), r.spread(state.Views{state.Merge(views, 0).View()})} {
			if !slices.Equal(got, want) {
				t.Fatalf("%d shards hold\n%q, but one holds\n%q", len(views), got, want)
			}
		}
	})
}

// TestMuchIsMovedAndMirroredInParts has more than a batch holds of both, and ends so many jobs that shard 0 forgets the
// first.
func TestMuchIsMovedAndMirroredInParts(t *testing.T) {
	t.Parallel()
	r, ctx, at, sequence := newRig(t), t.Context(), &mobulav1.NodeRef{NodeId: id16(1), Epoch: 1}, uint64(0)
	apply := func(c *mobulav1.Command) {
		sequence++
		c.Sequence = sequence
		_, err := r.Apply(ctx, &mobulav1.Batch{
			ClientId: id16(0), Acked: sequence - 1, Commands: []*mobulav1.Command{c},
		})
		r.must(err)
	}
	wantLive := func(when string, views state.Views, want int) {
		if got := len(slices.DeleteFunc(r.spread(views), func(s string) bool {
			return strings.Contains(s, "DEAD")
		})); got != want {
			t.Errorf("%s: %d actors live, want %d", when, got, want)
		}
	}
	merged := func() state.Views {
		return state.Views{state.Merge(state.Views{r.fakes[0].View(), r.fakes[1].View()}, 0).View()}
	}
	apply(register(1))
	apply(startJob(0, at))
	for i := range 120 {
		apply(&mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: &mobulav1.CreateActor{
			ActorId: id16(i), JobId: id16(0), Class: "C", Node: at, Spec: make([]byte, state.MaxActorSpec),
		}}})
	}
	r.addShard(ctx)
	r.fakes[1].random = 4
	if err := r.Split(ctx); !errors.Is(err, errLost) {
		t.Fatalf("split that loses its second part: %v", err)
	}
	wantLive("merged within a split", merged(), 120)
	r.must(r.Split(ctx))
	views, err := r.Read(ctx, true)
	r.must(err)
	wantLive("after the split", views, 120)
	for job := range 1100 {
		apply(startJob(job, at))
		apply(finishJob(job, strings.Repeat("x", state.MaxMessage)))
	}
	wantLive("merged with a mirror that is behind", merged(), 0)
	views, err = r.Read(ctx, true)
	r.must(err)
	wantLive("after the job", views, 0)
}

// delayed is a shard at which something happens between the update of its mirror and the arrival of a node's batch.
type delayed struct {
	*fake
	meanwhile func()
}

func (d delayed) Apply(ctx context.Context, b *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	if b.GetSender() != nil {
		d.meanwhile()
	}
	return d.fake.Apply(ctx, b)
}

func TestEveryShardOrdersACommandAndTheDeathOfItsSender(t *testing.T) {
	t.Parallel()
	const accepted, refused = mobulav1.ResultCode_RESULT_CODE_OK, mobulav1.ResultCode_RESULT_CODE_SENDER_DEAD
	for name, c := range map[string]struct {
		diesFirst, mirrored bool
		want                mobulav1.ResultCode
	}{
		"the node dies before it sends the command":    {diesFirst: true, want: refused},
		"the shard learns of the death first":          {mirrored: true, want: refused},
		"the command arrives just ahead of the mirror": {want: accepted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, ctx, sequence := newRig(t), t.Context(), uint64(0)
			stays, dies := &mobulav1.NodeRef{NodeId: id16(1), Epoch: 1}, &mobulav1.NodeRef{NodeId: id16(2), Epoch: 1}
			apply := func(c *mobulav1.Command) {
				sequence++
				c.Sequence = sequence
				_, err := r.Apply(ctx, &mobulav1.Batch{ClientId: id16(0), Commands: []*mobulav1.Command{c}})
				r.must(err)
			}
			die := func() {
				cause := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED}
				apply(&mobulav1.Command{
					Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: &mobulav1.MarkNodeDead{Ref: dies, Cause: cause}},
				})
				if c.mirrored {
					r.must(r.Mirror(ctx, r.fakes[0].Stale(), 1))
				}
			}
			apply(register(1))
			apply(register(2))
			apply(startJob(10, stays))
			r.addShard(ctx)
			r.must(r.Split(ctx))
			if c.diesFirst {
				die()
			}
			actor := 0
			for state.ShardOf(state.SlotOf(id16(actor)), 2) != 1 {
				actor++
			}
			create := &mobulav1.Command_CreateActor{
				CreateActor: &mobulav1.CreateActor{ActorId: id16(actor), JobId: id16(10), Class: "C", Node: dies},
			}
			slow := New(func() []Shard { return []Shard{r.fakes[0], delayed{r.fakes[1], die}} }, 0)
			got, err := slow.Apply(ctx, &mobulav1.Batch{
				ClientId: id16(2), Sender: dies, Commands: []*mobulav1.Command{{Sequence: 1, Kind: create}},
			})
			r.must(err)
			if code := got.GetResults()[0].GetCode(); code != c.want {
				t.Errorf("the result is %v, want %v", code, c.want)
			}
			views, err := r.Read(ctx, true)
			r.must(err)
			if actors := r.spread(views); (len(actors) == 1) != (c.want == accepted) ||
				len(actors) == 1 && !strings.Contains(actors[0], "DEAD") {
				t.Errorf("after the death, the actors are %q", actors)
			}
		})
	}
}
