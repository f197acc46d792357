package integration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// Nodes are killed and stopped at random moments while they work. Nothing hangs, each ref has the right value or an
// error that says what was lost, an actor never has two incarnations at the same time, and in the end nothing is left
// at the nodes.
func TestNodesAreKilledAndStoppedUnderLoad(t *testing.T) {
	t.Parallel()
	seeds, most := 20, (rounds+1)*roundMost
	if !long.Enabled() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			t.Parallel()
			harness.AloneFor(t, most, func() { newStorm(t, uint64(seed)).run() })
		})
	}
}

const (
	// rounds is how many a long storm has.
	rounds = 5
	// roundMost is how long the refs of one may take to resolve: storms share the processors, and members that get none
	// for five seconds leave their cluster.
	roundMost = time.Minute
)

// declaredDead is the time after which a cluster has declared a paused node dead.
const declaredDead = 7 * time.Second

// storm is a cluster of a head and three members, and what works there.
type storm struct {
	t       *testing.T
	random  *rand.Rand
	ctx     context.Context //nolint:containedctx // that of the session
	head    *harness.Node
	members []*storming
	joined  int
	solos   []*solo
	made    []bulk // in earlier rounds
}

// storming is a member, with the resource that only it has.
type storming struct {
	*harness.Node
	name    string
	stopped time.Time // since when it is stopped, so that the cluster gives it up; zero if it is not
}

// bulk is a large value, which can be reconstructed.
type bulk struct {
	ref  mobula.Ref[[]byte]
	size int
	seed uint64
}

func (b bulk) sum() uint32 { return work.Sum(work.Pattern(b.size, b.seed)) }

// solo is an actor that notes its incarnations in a file.
type solo struct {
	work.SoloHandle
	file string
	last work.Turn
}

// promise waits for a ref, and says what is wrong with what it has become.
type promise struct {
	ref   mobula.AnyRef
	check func(ctx context.Context) error
}

// promised is a ref that has a value which is right, or one of the errors.
func promised[T any](what string, ref mobula.Ref[T], right func(T) bool, errs ...mobula.ErrorKind) promise {
	return promise{ref, func(ctx context.Context) error {
		v, err := ref.Get(ctx)
		e, typed := errors.AsType[*mobula.Error](err)
		switch {
		case ctx.Err() != nil:
			why, _ := mobula.Explain(context.WithoutCancel(ctx), ref) // what it says may be nothing
			return fmt.Errorf("%s hangs: %s", what, why)
		case err != nil && (!typed || !slices.Contains(errs, e.Kind)):
			return fmt.Errorf("%s: %w", what, err)
		case err == nil && !right(v):
			return fmt.Errorf("%s has a wrong value", what)
		}
		return nil
	}}
}

func newStorm(t *testing.T, seed uint64) *storm {
	t.Helper()
	// The storm waits for leases to expire. It has a process of its own, so the variable affects no other test.
	//nolint:usetesting // t.Setenv refuses parallel tests.
	if err := os.Setenv(fixture.LeaseVariable, fixture.ShortLease); err != nil {
		t.Fatal(err)
	}
	s := &storm{t: t, random: rand.New(rand.NewPCG(seed, seed)), head: first(t, agent.Config{})}
	s.fill()
	s.ctx = harness.Open(t, mobula.WithAddress(s.head.Address))
	for i := range 3 {
		file := filepath.Join(t.TempDir(), "incarnations")
		s.solos = append(s.solos, &solo{
			file: file,
			SoloHandle: work.NewSoloRemote(s.ctx, file, at("any"), mobula.CPU(0), mobula.MaxRestarts(-1),
				mobula.MaxTaskRetries(-(i % 2))),
		})
	}
	return s
}

// fill has new members join in place of those that are gone.
func (s *storm) fill() {
	s.members = slices.DeleteFunc(s.members, func(m *storming) bool { return !harness.Alive(m.PID()) })
	for live := s.live(); len(live) < 3; live = s.live() {
		s.joined++
		name := fmt.Sprint("n", s.joined)
		node := member(s.t, s.head, agent.Config{Resources: map[string]float64{"any": 10, name: 10}})
		s.members = append(s.members, &storming{Node: node, name: name})
		// A member that the machine has stalled for a lease leaves, like one that the storm has stopped.
		s.t.Cleanup(func() {
			if strings.Contains(node.Stderr(), "cut off") {
				node.Wait(s.t)
				node.Said(s.t, "cut off")
			}
		})
	}
}

// live are the members that have not been declared dead.
func (s *storm) live() []*storming {
	return slices.DeleteFunc(slices.Clone(s.members), func(m *storming) bool { return !m.stopped.IsZero() })
}

func (s *storm) run() {
	faults := []func(){s.kill, func() { s.kill(); s.kill() }, s.nap, s.stop, s.goOn}
	if !long.Enabled() {
		faults = []func(){s.kill, s.stop, s.goOn}
	}
	// goOn is the last one
	s.random.Shuffle(len(faults)-1, func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for round, fault := range faults {
		promises := s.load()
		refs := make([]mobula.AnyRef, len(promises))
		for i, p := range promises {
			refs[i] = p.ref
		}
		if _, _, err := mobula.Wait(s.ctx, refs, 1+s.random.IntN(len(refs)), harness.WaitLimit); err != nil {
			s.t.Fatal(err)
		}
		fault()
		s.keep(round, promises)
		s.fill()
	}
	s.end()
}

// keep waits until all promises of a round are kept. Should no member be left meanwhile, others join.
func (s *storm) keep(round int, promises []promise) {
	ctx, cancel := context.WithTimeout(s.ctx, roundMost)
	defer cancel()
	checked := make(chan error)
	go func() {
		defer close(checked)
		for _, p := range promises {
			if err := p.check(ctx); err != nil {
				checked <- err
			}
			if ctx.Err() != nil {
				return
			}
		}
	}()
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for {
		select {
		case err, more := <-checked:
			if !more && ctx.Err() != nil {
				s.t.FailNow()
			}
			if !more {
				return
			}
			s.t.Errorf("round %d: %v", round, err)
		case <-look.C:
			if len(s.working()) == 0 {
				s.fill()
			}
		}
	}
}

// load submits work of all kinds.
func (s *storm) load() (all []promise) {
	anywhere := []mobula.Option{at("any"), mobula.MaxRetries(-1)}
	for i := range 10 {
		all = append(all, promised("a sum", work.AddRemote(s.ctx, i, 1, anywhere...),
			func(v int) bool { return v == i+1 }))
	}
	all = append(all, promised("a task that submits tasks", work.FanRemote(s.ctx, 10, anywhere...),
		func(v int) bool { return v == 55 }))
	for _, b := range s.made {
		all = append(all, promised("the sum of a value of the last round", work.SumRefs(s.ctx, b.ref, anywhere...),
			func(v uint32) bool { return v == b.sum() }))
	}
	s.made = nil
	for range 4 {
		b := bulk{size: 1 + s.random.IntN(2*mib), seed: s.random.Uint64()}
		b.ref = work.PatternRemote(s.ctx, b.size, b.seed, anywhere...)
		s.made = append(s.made, b)
		all = append(all,
			promised("the sum of a value", work.SumRefs(s.ctx, b.ref, anywhere...),
				func(v uint32) bool { return v == b.sum() }),
			promised("a value", b.ref, func(v []byte) bool { return work.Sum(v) == b.sum() }))
	}
	put := work.ShelveRemote(s.ctx, mib, anywhere...)
	all = append(all, promised("a put", put, func(inner mobula.Ref[[]byte]) bool {
		p := promised("what was put", inner, func(v []byte) bool {
			return work.Sum(v) == work.Sum(work.Pattern(mib, 0))
		}, mobula.ObjectLost)
		ctx, cancel := context.WithTimeout(s.ctx, roundMost)
		defer cancel()
		err := p.check(ctx)
		if err != nil {
			s.t.Error(err)
		}
		return err == nil
	}))
	for i, solo := range s.solos {
		var lost []mobula.ErrorKind
		if i%2 == 0 { // its calls run at most once
			lost = []mobula.ErrorKind{mobula.WorkerCrashed, mobula.NodeLost, mobula.ActorUnavailable, mobula.ObjectLost}
		}
		b := bulk{size: 1 + s.random.IntN(mib), seed: s.random.Uint64()}
		b.ref = solo.PatternRemote(s.ctx, b.size, b.seed)
		all = append(all, promised("a large result of an actor", b.ref, func(v []byte) bool {
			return work.Sum(v) == b.sum()
		}, lost...))
		for range 3 {
			all = append(all, promised("a call of an actor", solo.NextRemote(s.ctx), func(v work.Turn) bool {
				before := solo.last
				solo.last = v
				return v.Incarnation > before.Incarnation && v.Call >= 1 ||
					v.Incarnation == before.Incarnation && v.Call > before.Call
			}, lost...))
		}
	}
	return all
}

// working are the members that are running and have not been declared dead.
func (s *storm) working() []*storming {
	return slices.DeleteFunc(s.live(), func(m *storming) bool { return !harness.Alive(m.PID()) })
}

// victim is a member that works.
func (s *storm) victim() *storming {
	if len(s.working()) == 0 {
		s.fill()
	}
	working := s.working()
	return working[s.random.IntN(len(working))]
}

func (s *storm) kill() {
	v := s.victim()
	v.Signal(s.t, syscall.SIGKILL)
	v.Wait(s.t)
}

// nap stops a member for less than its lease.
func (s *storm) nap() {
	v := s.victim()
	harness.Stop(s.t, v.PID())
	<-time.After(time.Duration(s.random.IntN(3000)) * time.Millisecond)
	v.Signal(s.t, syscall.SIGCONT)
}

// stop stops a member for good.
func (s *storm) stop() {
	v := s.victim()
	for used := false; !used; { // one that has just joined the cluster may not know, and cannot give up
		ready, _, err := mobula.Wait(s.ctx, []mobula.AnyRef{
			work.HereRemote(s.ctx, at(v.name), mobula.MaxRetries(0)),
		}, 1, time.Second)
		if err != nil {
			s.t.Fatal(err)
		}
		if used = len(ready) > 0; !harness.Alive(v.PID()) {
			v, used = s.victim(), false
		}
	}
	harness.Stop(s.t, v.PID())
	v.stopped = time.Now()
}

// goOn resumes the members that were declared dead, which then exit.
func (s *storm) goOn() {
	for _, m := range s.members {
		if !m.stopped.IsZero() {
			<-time.After(time.Until(m.stopped.Add(declaredDead)))
			m.Signal(s.t, syscall.SIGCONT)
			m.Wait(s.t)
			m.Said(s.t, "cut off")
		}
	}
}

// end checks what is left.
func (s *storm) end() {
	nodes := map[string]*harness.Node{}
	for _, m := range s.members {
		nodes[m.name] = m.Node
	}
	for _, solo := range s.solos {
		if err := mobula.Kill(solo); err != nil {
			s.t.Error(err)
		}
		checkIncarnations(s.t, solo.file)
	}
	s.solos, s.made = nil, nil
	empty(s.ctx, s.t, nodes)
	harness.CheckEmpty(s.t, s.head.Address, gc)
}

// checkIncarnations checks that the incarnations of a Solo did not overlap.
func checkIncarnations(t *testing.T, file string) {
	t.Helper()
	if who, err := os.ReadFile(file + work.SoloTwice); err == nil {
		t.Errorf("an actor started an incarnation while another was running: %s", who)
	}
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // nothing was written
	last := -1
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var incarnation, pid int
		if _, err := fmt.Sscan(lines.Text(), &incarnation, &pid); err != nil || incarnation <= last {
			t.Errorf("after incarnation %d of an actor comes %q: %v", last, lines.Text(), err)
		}
		last = incarnation
	}
}
