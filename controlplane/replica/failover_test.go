package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// heartbeat sends heartbeats for node 1 as a node does: every second, and to the next server if one does not answer.
// The node must never be declared dead.
func (r *rig) heartbeat(ctx context.Context) {
	machines := r.machines
	r.wg.Go(func() {
		for at := 0; ctx.Err() == nil; {
			try, cancel := context.WithTimeout(ctx, time.Second)
			_, err := machines[at%len(machines)].control().Beat(try, &mobulav1.BeatRequest{Ref: ref(1, 1)})
			cancel()
			switch status.Code(err) {
			case codes.OK:
				time.Sleep(time.Second)
			case codes.FailedPrecondition:
				r.t.Errorf("heartbeat: %v", err)
				return
			default:
				at++
				time.Sleep(50 * time.Millisecond)
			}
		}
	})
}

// TestFailoverIsAPause injects a fault into the leader, and times a write at another server. The times are virtual:
// those of the protocol, without the machine's. They depend on Raft's random timeouts, so they are judged only over
// many rounds.
func TestFailoverIsAPause(t *testing.T) {
	t.Parallel()
	rounds := long.Size(3, 200)
	for name, inject := range map[string]func(*rig, *machine){
		"killed":           func(r *rig, m *machine) { r.kill(m) },
		"paused":           func(_ *rig, m *machine) { m.process().paused.Store(true) },
		"cannot send":      func(r *rig, m *machine) { r.sever(m, false, true) },
		"cannot receive":   func(r *rig, m *machine) { r.sever(m, true, false) },
		"cannot be called": func(r *rig, m *machine) { r.set(func() { r.deaf[m.address] = true }) },
		"hanging disk":     func(_ *rig, m *machine) { m.process().hanging.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.lease = 6 * time.Second
				r.apply(r.cluster(3, 1)[0], work(3)...)
				r.heartbeat(r.ctx)
				var pauses []time.Duration
				for round := range rounds {
					time.Sleep(3*time.Second + time.Duration(round)*time.Millisecond)
					leader, followers := r.roles()
					r.apply(leader, put("before", fmt.Sprint(round)))
					began, write := time.Now(), r.batch(put("after", fmt.Sprint(round)))
					inject(r, leader)
					r.eventually("a write", func() bool {
						_, err := followers[0].control().ApplyCommands(t.Context(), write)
						return err == nil
					})
					pauses = append(pauses, time.Since(began).Round(time.Millisecond))
					r.wantKey(followers[1], "before", fmt.Sprint(round))
					if round < 3 {
						time.Sleep(2 * r.lease)
					}
					if r.heal(); leader.process().dead.Load() {
						r.must(r.open(leader))
					}
					r.must(r.ready(leader))
					r.wantKey(leader, "after", fmt.Sprint(round))
				}
				r.wantLive(r.machines[0], mobulav1.Table_TABLE_ACTORS, 3)
				slices.Sort(pauses)
				p99 := pauses[(rounds-1)*99/100]
				t.Logf("%d rounds: median %v, p99 %v, longest %v", rounds, pauses[rounds/2], p99, pauses[rounds-1])
				if long.Enabled() && p99 >= 3*time.Second {
					t.Error("p99 is not below 3 s")
				}
			})
		})
	}
}

// stream is the server's end of a stream.
type stream[M any] struct {
	grpc.ServerStream
	ctx  context.Context
	sent chan *M
}

func newStream[M any](ctx context.Context) stream[M] {
	return stream[M]{ctx: ctx, sent: make(chan *M, 1000)}
}

func (s stream[M]) Context() context.Context { return s.ctx }

func (s stream[M]) Send(m *M) error {
	s.sent <- m
	return nil
}

func TestLostMajorityIsToldWithinSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.lease = 6 * time.Second
		all := r.cluster(3, 2)
		r.apply(all[0], append(work(3), put("k", "v"))...)
		r.heartbeat(r.ctx)
		c, ctx := all[0].control(), t.Context()
		watch, watched := newStream[mobulav1.WatchRecordsResponse](ctx), make(chan error, 1)
		go func() { watched <- c.WatchRecords(&mobulav1.WatchRecordsRequest{Prefix: keyOf("")}, watch) }()
		<-watch.sent
		r.kill(all[1:]...)
		began := time.Now()
		failure := func(_ any, err error) error { return err }
		for i, err := range []error{
			failure(c.ApplyCommands(ctx, r.batch(put("other", "v")))),
			failure(c.ApplyCommands(ctx, r.batch(createActor(7, 2)))), failure(get(ctx, all[0], keyOf("k"))),
			failure(c.Beat(ctx, &mobulav1.BeatRequest{Ref: ref(1, 1)})),
			failure(c.FindRoom(ctx, &mobulav1.FindRoomRequest{})), r.remove(all[0], "b"), <-watched,
		} {
			if status.Code(err) != codes.Unavailable ||
				!strings.Contains(err.Error(),
					"no majority of its servers answers (missing: b:1, c:1). Running tasks") {
				t.Errorf("call %d: %v", i, err)
			}
		}
		if took := time.Since(began); took > 6*time.Second {
			t.Errorf("all calls together took %v", took)
		}
		stale, err := c.GetRecords(ctx, &mobulav1.GetRecordsRequest{
			Consistency: mobulav1.Consistency_CONSISTENCY_STALE, Keys: []*mobulav1.RecordKey{keyOf("k")},
		})
		if err != nil || stale.GetRecords()[0].GetKey() == nil {
			t.Errorf("stale read: %v, %v", stale, err)
		}
		if list := r.servers(all[0]); list.GetMajority() || list.GetServers()[1].GetReachable() ||
			all[0].process().HasLeader() {
			t.Errorf("servers: %v", list)
		}
		time.Sleep(time.Minute)
		r.start(all[1])
		time.Sleep(2 * r.lease)
		r.wantLive(all[1], mobulav1.Table_TABLE_ACTORS, 3)
	})
}

// TestLeasesIgnoreTheWallClock also shows that a leader which was not the first does give a silent node up, in all
// shards.
func TestLeasesIgnoreTheWallClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.lease = 6 * time.Second
		all := r.cluster(3, 2)
		r.apply(all[0], work(20)...)
		ctx, stopHeartbeats := context.WithCancel(r.ctx)
		r.heartbeat(ctx)
		r.kill(all[0])
		for _, jump := range []time.Duration{1000 * time.Hour, -1000 * time.Hour} {
			leader, _ := r.roles()
			leader.process().skew.Store(int64(jump))
			r.apply(leader, put("k", "v"))
			time.Sleep(2 * r.lease)
			r.wantLive(leader, mobulav1.Table_TABLE_ACTORS, 20)
		}
		stopHeartbeats()
		time.Sleep(r.lease + time.Second)
		r.wantLive(all[1], mobulav1.Table_TABLE_ACTORS, 0)
	})
}

func TestServerThatWasLongAwayCountsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		r.kill(all[2])
		for i := range 120 {
			r.apply(all[0], put("k", fmt.Sprint(i)))
			time.Sleep(250 * time.Millisecond)
		}
		began := time.Now()
		r.start(all[2])
		r.kill(all[1])
		r.apply(all[0], put("k", "v"))
		if took := time.Since(began); took > time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// TestLeaderThatIsCutOffAnswersNothing asks before the leader can have noticed, as after a pause of its process.
func TestLeaderThatIsCutOffAnswersNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		leader := r.cluster(3, 1)[0]
		r.apply(leader, register(1))
		r.sever(leader, true, true)
		answered := make(chan error, 1)
		go func() {
			_, err := leader.control().Beat(t.Context(), &mobulav1.BeatRequest{Ref: ref(1, 1)})
			answered <- err
		}()
		if _, err := get(t.Context(), leader, keyOf("k")); status.Code(err) != codes.Unavailable {
			t.Errorf("read: %v", err)
		}
		if err := <-answered; status.Code(err) != codes.Unavailable {
			t.Errorf("heartbeat: %v", err)
		}
	})
}

func TestLeaderWhoseDiskIsFullHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		full := all[1]
		r.kill(full)
		full.reserve = 1 << 62
		r.start(full)
		r.must(all[0].process().zero().TransferLeadership(t.Context(), full.process().mesh.Self()))
		time.Sleep(5 * time.Second)
		r.apply(full, put("k", "v"))
		if got := r.servers(all[2]).GetServers()[1]; got.GetTrouble() != "its disk is full" || len(got.GetLeads()) > 0 {
			t.Errorf("server: %v", got)
		}
	})
}
