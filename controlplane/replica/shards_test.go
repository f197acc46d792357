package replica

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/state"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestShardsAreRaisedWhileRunning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		before := r.batch(work(200)...)
		r.send(all[1], before)
		raised, actors := make(chan error, 1), 200
		go func() {
			_, err := all[2].admin().SetShards(t.Context(), &serversv1.SetShardsRequest{Shards: 4})
			raised <- err
		}()
		for ; len(raised) == 0; actors++ {
			r.apply(all[actors%3], createActor(100+actors, 2))
			time.Sleep(20 * time.Millisecond)
		}
		r.must(<-raised)
		r.send(all[0], before) // Its results have moved with its actors.
		r.wantLive(all[0], mobulav1.Table_TABLE_ACTORS, actors)
		for shard := range uint32(4) {
			got, err := all[0].control().GetShard(t.Context(), &mobulav1.GetShardRequest{Shard: shard})
			r.must(err)
			if n := int(got.GetRecords()[mobulav1.Table_TABLE_ACTORS-1]); n < actors/8 || n > actors/2 {
				t.Errorf("shard %d has %d of %d actors", shard, n, actors)
			}
		}
		r.eventually("each server leads", func() bool {
			return !slices.ContainsFunc(r.servers(all[0]).GetServers(), func(s *serversv1.ServerHealth) bool {
				return len(s.GetLeads()) == 0
			})
		})
		for shards, want := range map[uint32]codes.Code{
			0: codes.InvalidArgument, 2: codes.FailedPrecondition, 4: codes.OK, MaxShards + 1: codes.InvalidArgument,
		} {
			if _, err := all[1].admin().SetShards(t.Context(),
				&serversv1.SetShardsRequest{Shards: shards}); status.Code(err) != want {
				t.Errorf("%d shards: %v", shards, err)
			}
		}
		r.apply(all[1], finishJob(2))
		r.wantLive(all[2], mobulav1.Table_TABLE_ACTORS, 0)
	})
}

func TestEffectsOfAllShardsComeUntilTheyAreAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(2, 4)
		r.apply(all[0], work(20)...)
		for i := range 20 {
			r.apply(all[0], endActor(id16(100+i)))
		}
		for _, want := range []int{20, 0} {
			r.converge()
			effects, got := newStream[mobulav1.WatchEffectsResponse](r.ctx), 0
			r.wg.Go(func() {
				_ = all[1].control().WatchEffects(&mobulav1.WatchEffectsRequest{Node: ref(1, 1)}, effects)
			})
			for time.Sleep(time.Second); len(effects.sent) > 0; {
				piece := (<-effects.sent).GetEffects()
				got += len(piece)
				r.apply(all[1], &mobulav1.Command{
					Kind: &mobulav1.Command_AckEffects{
						AckEffects: &mobulav1.AckEffects{Node: ref(1, 1), Through: piece[len(piece)-1].GetId()},
					},
				})
			}
			if got != want {
				t.Errorf("%d effects, want %d", got, want)
			}
		}
	})
}

func TestActorsAreWatchedShardByShard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.cluster(1, 2)[0]
		r.apply(m, work(20)...)
		watch, req := newStream[mobulav1.WatchRecordsResponse](r.ctx),
			&mobulav1.WatchRecordsRequest{Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS}}
		if err := m.control().WatchRecords(req, watch); status.Code(err) != codes.InvalidArgument {
			t.Errorf("without a shard: %v", err)
		}
		req.Shard = new(uint32(1))
		r.wg.Go(func() { _ = m.control().WatchRecords(req, watch) })
		<-watch.sent
		r.apply(m, finishJob(2)) // Nobody asks shard 1 afterwards.
		r.eventually("an event", func() bool { return len(watch.sent) > 0 })
		a := (<-watch.sent).GetEvents()[0].GetRecord().GetActor()
		if a.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_JOB_ENDED ||
			state.ShardOf(state.SlotOf(a.GetActorId()), 2) != 1 {
			t.Errorf("event: %v", a)
		}
	})
}

func TestNodesCannotChangeTheLayout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.cluster(1, 1)[0].control()
		for _, req := range []*mobulav1.ApplyCommandsRequest{
			r.batch(&mobulav1.Command{Kind: &mobulav1.Command_Split{Split: &mobulav1.Split{Child: 1}}}),
			r.batch(&mobulav1.Command{Kind: &mobulav1.Command_SetLayout{SetLayout: &mobulav1.SetLayout{}}}),
			{Batch: state.OwnBatch(put("k", "v"))},
		} {
			if _, err := c.ApplyCommands(t.Context(), req); status.Code(err) != codes.PermissionDenied {
				t.Errorf("%v: %v", req, err)
			}
		}
	})
}

// Nobody asks the other shards after the death, and the reconciler's next pass comes later.
func TestAllShardsLearnOfADeathAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 3)
		for node := 1; node <= 5; node++ {
			r.apply(all[0], register(node))
			time.Sleep(time.Second + defaultElection/10)
			dead := &mobulav1.MarkNodeDead{Ref: ref(node, 1), Cause: exited()}
			r.apply(all[node%3], &mobulav1.Command{Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: dead}})
			time.Sleep(defaultElection / 10)
			for _, m := range all {
				for number, g := range m.process().groups() {
					if g.Leads() && g.Stale().Alive(ref(node, 1)) {
						t.Errorf("node %d is alive in shard %d", node, number)
					}
				}
			}
		}
	})
}
