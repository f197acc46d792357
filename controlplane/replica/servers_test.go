package replica

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestEveryServerAnswersEveryCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 2)
		first := r.batch(work(20)...)
		for i, m := range all {
			r.send(m, first) // Applied once: the actors would exist.
			r.wantLive(m, mobulav1.Table_TABLE_ACTORS, 20)
			began := time.Now()
			r.apply(m, put("k", m.name))
			r.wantKey(all[(i+1)%3], "k", m.name)
			if took := time.Since(began); took > 10*time.Millisecond {
				t.Errorf("a write at %s and a read took %v: something has waited for a timer", m.name, took)
			}
			heartbeat, err := m.control().Beat(t.Context(), &mobulav1.BeatRequest{Ref: ref(1, 1), Queued: uint32(i)})
			if err != nil || !slices.Equal(heartbeat.GetServers(), r.addresses()) {
				t.Errorf("heartbeat at %s: %v, %v", m.name, heartbeat, err)
			}
			if _, err := m.control().Beat(t.Context(),
				&mobulav1.BeatRequest{Ref: ref(9, 1)}); status.Code(err) != codes.NotFound {
				t.Errorf("heartbeat of an unknown node at %s: %v", m.name, err)
			}
			if loads, err := all[(i+1)%3].control().GetLoads(t.Context(), &mobulav1.GetLoadsRequest{}); err != nil ||
				loads.GetLoads()[0].GetQueued() != uint32(i) {
				t.Errorf("loads: %v, %v", loads, err)
			}
			if room, err := m.control().FindRoom(t.Context(), &mobulav1.FindRoomRequest{}); len(room.GetRooms()) != 1 {
				t.Errorf("room at %s: %v, %v", m.name, room, err)
			}
			group := &mobulav1.PlaceBundlesRequest{
				Bundles:  []*mobulav1.BundleDemand{{}},
				Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
			}
			if places, err := m.control().PlaceBundles(t.Context(), group); len(places.GetRooms()) != 1 {
				t.Errorf("places at %s: %v, %v", m.name, places, err)
			}
		}
		r.converge()
	})
}

func (r *rig) remove(at *machine, server string) error {
	_, err := at.admin().RemoveServer(r.t.Context(), &serversv1.RemoveServerRequest{Server: server})
	return err
}

func TestServersGrowToFiveAndShrinkToOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		first := r.cluster(1, 3)[0]
		r.apply(first, work(20)...)
		for i := range 100 { // So that the others begin with a snapshot.
			r.apply(first, put("k", fmt.Sprint(i)))
		}
		r.cluster(4, 0)
		for i := range 4 {
			time.Sleep(5 * time.Second) // Leads are spread.
			leader, followers := r.roles()
			out, at := []*machine{leader, followers[0]}[i%2], []*machine{leader, followers[0]}[i/2]
			r.must(r.remove(at, out.name))
			r.eventually("the removed server knows", func() bool { return errors.Is(out.process().Err(), ErrRemoved) })
		}
		last := r.running()[0]
		r.wantKey(last, "k", "99")
		if err := r.remove(last, last.address); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("remove the last: %v", err)
		}
		if err := r.remove(last, "nobody"); status.Code(err) != codes.NotFound {
			t.Errorf("remove nobody: %v", err)
		}
		r.kill(r.machines...)
		r.start(last)
		r.wantLive(last, mobulav1.Table_TABLE_ACTORS, 20)
		if got := last.process().Addresses(); len(got) != 1 {
			t.Errorf("addresses: %v", got)
		}
	})
}

func TestServerThatTheMajorityNeedsIsNotRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		r.kill(all[2])
		if err := r.remove(all[0], "b"); status.Code(err) != codes.FailedPrecondition ||
			!strings.Contains(err.Error(), "c:1") {
			t.Errorf("remove a server that is needed: %v", err)
		}
		r.must(r.remove(all[0], "c"))
		r.must(r.open(all[2]))
		if err := r.ready(all[2]); !errors.Is(err, ErrRemoved) {
			t.Errorf("a removed server comes back: %v", err)
		}
	})
}

func TestServerThatHasLostItsDiskReplacesItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 2)
		r.apply(all[0], work(20)...)
		for _, m := range all {
			r.kill(m)
			r.must(os.RemoveAll(m.dir))
			m.join = r.addresses()
			r.start(m)
			r.eventually("three servers", func() bool { return len(r.servers(m).GetServers()) == 3 })
		}
		r.wantLive(all[0], mobulav1.Table_TABLE_ACTORS, 20)
		namesake := r.machine()
		namesake.name = "b"
		r.must(r.open(namesake))
		if err := r.ready(namesake); err == nil || !strings.Contains(err.Error(), "runs at b:1") {
			t.Errorf("a server with the name of one that runs: %v", err)
		}
	})
}

func TestAllServersStartAgainAtOtherAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 2)
		r.apply(all[0], put("k", "v"))
		r.kill(all...)
		for _, m := range all {
			m.address, m.join = m.name+":2", []string{"a:2", "b:2", "c:2"}
		}
		r.start(all...)
		r.wantKey(all[2], "k", "v")
		for i, s := range r.servers(all[1]).GetServers() {
			if s.GetRecord().GetAddress() != all[i].address || !s.GetReachable() {
				t.Errorf("server %d: %v", i, s)
			}
		}
	})
}

func TestAServerReturnsAtAnotherAddressAfterALongAbsence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.cluster(3, 1)
		leader, followers := r.roles()
		moved := followers[0]
		id := moved.process().mesh.Self()
		r.kill(moved)
		time.Sleep(2 * steadyAfter * defaultElection)
		moved.address = moved.name + ":2"
		r.must(r.open(moved))
		_, err := moved.process().ask(t.Context(), leader.process().mesh.Self())
		r.must(err)
		// The layout still has the old address, and no probe of the new one has finished.
		newReconciler(leader.process().Server).meet(leader.process().layout())
		if got := leader.process().mesh.Known()[id].Address; got != moved.address {
			t.Errorf("the leader dials %s", got)
		}
		r.must(r.ready(moved))
		r.apply(moved, put("k", "v"))
	})
}

func TestLeaderThatClosesHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.cluster(3, 2)
		for range 3 {
			time.Sleep(time.Second)
			leader, followers := r.roles()
			began := time.Now()
			r.must(leader.process().Close())
			r.apply(followers[0], put("k", "v"))
			if took := time.Since(began); took >= defaultElection {
				t.Errorf("the pause was %v, which an election would have taken", took)
			}
			r.start(leader)
		}
	})
}

func TestDirectoryOfSeveralIsNotOpenedAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(2, 1)
		r.kill(all...)
		cfg := controlplane.Config{Dir: all[0].dir}
		if _, err := Open(t.Context(), Config{Config: cfg}); !errors.Is(err, shardcore.ErrNotAlone) {
			t.Errorf("without a network: %v", err)
		}
		if got := Peers(cfg.Dir); !slices.Equal(got, []string{"b:1"}) {
			t.Errorf("peers: %v", got)
		}
	})
}

func TestSoleServerStartsOnASlowDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.machine()
		m.slow = 4 * time.Second // A caller waits 3 s for a write.
		r.start(m)
		r.heal()
		r.apply(m, put("k", "v"))
	})
}

func TestConfigIsChecked(t *testing.T) {
	t.Parallel()
	memory := controlplane.Config{InMemory: true}
	for _, cfg := range []Config{
		{}, {Config: memory, Shards: -1}, {Config: memory, Shards: MaxShards + 1},
		{Config: memory, Network: &Network{}}, {
			InMemory: true, Limits: &mobulav1.StateLimits{ResultsPerClient: 1},
		},
	} {
		if s, err := Open(t.Context(), cfg); err == nil {
			t.Errorf("%+v was taken: %v", cfg, s.Close())
		}
	}
}

func BenchmarkOpen(b *testing.B) {
	for b.Loop() {
		s, err := Open(b.Context(), Config{Dir: b.TempDir()})
		if err != nil || s.Close() != nil {
			b.Fatal(err)
		}
	}
}
