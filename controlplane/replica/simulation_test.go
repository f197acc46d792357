package replica

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the simulation")
	seeds     = flag.Uint64("seeds", 1, "how many seeds the simulation runs")
)

// TestSimulation runs clusters with clients through faults, heals them, and checks that everybody is answered, that the
// history is linearizable and that all replicas are equal. Throughout, the replies that follow a snapshot are lost,
// delayed or duplicated. A seed decides the cluster, the faults and what the clients want. It does not decide the order
// of goroutines, nor Raft's timeouts: replay a seed many times.
func TestSimulation(t *testing.T) {
	t.Parallel()
	long.UnderRace(t, "each seed computes for seconds")
	var mu sync.Mutex
	ops, fired := 0, make(map[string]int)
	t.Cleanup(func() { t.Logf("%d seeds from %d: %d operations, faults %v", *seeds, *firstSeed, ops, fired) })
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			n := &nemesis{random: rand.New(rand.NewPCG(seed, 0))}
			defer func() {
				if t.Failed() {
					t.Logf("faults: %q\nreplay: go test ./controlplane/replica -run TestSimulation -count 50 "+
						"-failfast -seed %d -seeds 1 -logs", n.fired, seed)
				}
			}()
			var h *history
			synctest.Test(t, func(t *testing.T) {
				n.rig = newRig(t)
				defer func() { n.fired = append(n.fired, n.replies.stop()...) }()
				h = n.run(seed)
			})
			checked, violation := h.check()
			if violation != "" {
				t.Errorf("not linearizable:\n%s", violation)
			}
			mu.Lock()
			defer mu.Unlock()
			ops += checked
			for _, fault := range n.fired {
				fired[fault]++
			}
		})
	}
}

// nemesis makes faults.
type nemesis struct {
	*rig
	random *rand.Rand
	fired  []string
	wiped  bool
}

func (n *nemesis) run(seed uint64) *history {
	all := n.cluster([]int{3, 3, 3, 5}[n.random.IntN(4)], 1+n.random.IntN(2))
	n.replies.start(seed)
	finish := n.traffic(seed, mobulav1.Consistency_CONSISTENCY_LINEARIZABLE)
	for range 12 {
		time.Sleep(time.Duration(n.random.IntN(8))*250*time.Millisecond +
			time.Duration(n.random.IntN(3000))*time.Microsecond)
		if n.random.IntN(2) == 0 {
			n.mend()
		}
		victim, leader := all[n.random.IntN(len(all))], n.random.IntN(2) == 0
		for _, m := range n.running() {
			if leader && m.process().zero().Leads() {
				victim = m
			}
		}
		n.fired = append(n.fired, n.inject(victim))
	}
	time.Sleep(time.Second)
	n.mend()
	// While one reply is delayed, the clients can outgrow the rig's short log. The next snapshot then brings the next
	// faults, without an end.
	lastFault := time.AfterFunc(30*time.Second, n.replies.pause)
	for _, m := range all {
		n.must(n.ready(m))
	}
	time.Sleep(2 * time.Second) // The clients read what has survived.
	h := finish()
	if !lastFault.Stop() {
		synctest.Wait()
		n.replies.start(seed)
	}
	n.eventually("the layout has come true", func() bool { return converged(all[0].process().layout()) })
	n.converge()
	if len(n.running()) != len(all) {
		n.t.Error("a server has given up")
	}
	n.catchUpBySnapshot(all[n.random.IntN(len(all))])
	return h
}

// catchUpBySnapshot lets a server fall so far behind that it needs a snapshot. When the faults have stopped, the server
// must catch up and count for the majority. The clients have finished by now, because their writes would cause a newer
// snapshot, which hides a server that is stuck.
func (n *nemesis) catchUpBySnapshot(late *machine) {
	n.kill(late)
	leader, _ := n.roles()
	n.write(leader, "without one server")
	n.outgrowLog(leader)
	before := n.replies.count()
	n.mend()
	n.eventually("a fault in a reply after the snapshot", func() bool { return n.replies.count() > before })
	time.Sleep(5 * time.Second)
	n.fired = append(n.fired, n.replies.stop()...)
	n.write(leader, "after the faults")
	n.converge()

	others := slices.DeleteFunc(n.running(), func(m *machine) bool { return m == late })
	n.kill(others[:len(others)/2]...)
	n.write(late, "with the smallest majority")
	n.converge()
}

// write puts a value. It waits for the shard's election, which may need several rounds.
func (n *nemesis) write(m *machine, value string) {
	batch := n.batch(put(fillerKey, value))
	n.eventually("a write "+value, func() bool {
		_, err := m.control().ApplyCommands(n.ctx, batch)
		return err == nil
	})
	n.wantKey(m, fillerKey, value)
}

func (n *nemesis) inject(m *machine) string {
	p, kind, amount := m.process(), n.random.IntN(14), 1+n.random.IntN(100)
	switch kind {
	case 0:
		n.kill(m)
		return "crash"
	case 1:
		n.kill(n.machines...)
		return "crash of all"
	case 2:
		p.tearing.Store(true)
		time.Sleep(300 * time.Millisecond)
		defer n.kill(m)
		if p.torn.Load() == nil {
			return "crash"
		}
		return "torn write"
	case 3:
		n.sever(m, true, true)
		return "partition"
	case 4:
		n.sever(m, amount%2 == 0, amount%2 != 0)
		return "one way"
	case 5:
		n.set(func() { n.cut[[2]string{m.address, n.machines[amount%len(n.machines)].address}] = true })
		return "one link"
	case 6:
		n.set(func() { n.deaf[m.address] = true })
		return "deaf"
	case 7:
		p.paused.Store(true)
		return "pause"
	case 8:
		p.hanging.Store(true)
		return "hanging disk"
	case 9:
		p.slow.Store(int64(time.Duration(amount) * 4 * time.Millisecond))
		return "slow disk"
	case 10:
		p.skew.Store(int64(time.Duration(amount-50) * time.Hour))
		return "clock jump"
	case 11:
		shards := len(p.groups()) + 1
		n.wg.Go(func() { _ = p.raiseShards(n.ctx, shards) }) // It may fail at any step.
		return "split"
	case 12:
		if !n.wiped { // A second one could be the majority.
			n.kill(m)
			n.must(os.RemoveAll(m.dir))
			n.wiped, m.join = true, n.addresses()
			return "lost disk"
		}
	}
	n.set(func() { n.latency = time.Duration(amount) * 200 * time.Microsecond })
	return "slow network"
}

// mend ends all faults, and starts the servers that are dead.
func (n *nemesis) mend() {
	n.heal()
	for _, m := range n.machines {
		if m.process().dead.Load() {
			n.must(n.open(m))
			p := m.process()
			n.wg.Go(func() { _ = p.Ready(n.ctx) }) // The next fault does not wait for it.
		}
	}
}
