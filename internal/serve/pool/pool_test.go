package pool

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errBroken = errors.New("broken")

// machine has room for a limited number of replicas, each of which takes a second to start.
type machine struct {
	t    *testing.T
	room chan struct{}
}

type fake struct {
	on      *machine
	version string
	rank    int
	inside  atomic.Int32
	dead    atomic.Bool
}

func (*fake) Watch(ctx context.Context) { <-ctx.Done() }

func (f *fake) Stop(_ context.Context, grace time.Duration) {
	if grace > 0 && f.inside.Load() > 0 {
		f.on.t.Error("a replica is stopped before its requests have had their time")
	}
	<-f.on.room
}

func (m *machine) spec(version string, replicas int) Spec[*fake] {
	c := Config{
		Version: version, Replicas: replicas, MaxOngoing: 2, MaxQueued: 100, Drain: time.Minute, StartAttempts: 3,
	}
	return Spec[*fake]{Config: c, Start: func(ctx context.Context, at Place) (*fake, error) {
		for placed := false; !placed; {
			select {
			case m.room <- struct{}{}:
				placed = true
			case <-time.After(203 * time.Millisecond):
				at.Crowded()
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		time.Sleep(time.Second)
		if version == "broken" {
			<-m.room
			return nil, errBroken
		}
		return &fake{on: m, version: version, rank: at.Rank}, nil
	}}
}

// play runs a test in virtual time, with a settled pool of version "1".
func play(t *testing.T, room, replicas int, test func(*machine, *Pool[*fake])) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, room: make(chan struct{}, room)}
		p := Open(t.Context(), m.spec("1", replicas))
		m.expect(p.Wait(t.Context()), nil)
		test(m, p)
		if p.Close(); len(m.room) > 0 {
			t.Errorf("%d replicas are left", len(m.room))
		}
	})
}

func (m *machine) expect(got, want error) {
	m.t.Helper()
	if !errors.Is(got, want) {
		m.t.Errorf("got %v, want %v", got, want)
	}
}

// ask makes a request that runs for the given length of time, and expects the error want.
func (m *machine) ask(p *Pool[*fake], length time.Duration, want error) (at *fake) {
	m.t.Helper()
	m.expect(p.Do(m.t.Context(), "", func(f *fake) (Outcome, error) {
		if at = f; f.dead.Load() {
			return Missed, errBroken
		}
		defer f.inside.Add(-1)
		if f.inside.Add(1) > 2 {
			m.t.Error("a replica has more than MaxOngoing")
		}
		time.Sleep(length)
		return Alive, nil
	}), want)
	return at
}

// load keeps the given number of requests in flight until stop is called.
func (m *machine) load(p *Pool[*fake], requests int) (stop func()) {
	var done atomic.Bool
	var clients sync.WaitGroup
	for range requests {
		clients.Go(func() {
			for !done.Load() {
				m.ask(p, 310*time.Millisecond, nil)
			}
		})
	}
	return func() { done.Store(true); clients.Wait() }
}

func TestRequestsGoToTheLeastBusyReplica(t *testing.T) {
	t.Parallel()
	play(t, 2, 2, func(m *machine, p *Pool[*fake]) {
		busy := make(chan *fake)
		go func() { busy <- m.ask(p, time.Minute, nil) }()
		synctest.Wait()
		if others := []*fake{m.ask(p, 0, nil), m.ask(p, 0, nil)}; slices.Contains(others, <-busy) {
			m.t.Error("the busy replica got a request while the other had none")
		}
	})
}

func TestTheQueueHasALimitAndIsServedAtClose(t *testing.T) {
	t.Parallel()
	play(t, 1, 1, func(m *machine, p *Pool[*fake]) {
		var clients sync.WaitGroup
		for range 101 {
			clients.Go(func() { m.ask(p, time.Second, nil) })
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Millisecond)
		defer cancel()
		m.expect(p.Do(ctx, "", nil), context.DeadlineExceeded)
		clients.Go(func() { m.ask(p, time.Second, nil) })
		synctest.Wait()
		m.ask(p, 0, ErrFull)
		p.Close()
		m.ask(p, 0, ErrClosed)
		clients.Wait()
	})
}

func TestCloseDoesNotWaitForEver(t *testing.T) {
	t.Parallel()
	play(t, 1, 1, func(m *machine, p *Pool[*fake]) {
		var clients sync.WaitGroup
		for _, want := range []error{nil, nil, ErrClosed} {
			clients.Go(func() { m.ask(p, time.Hour, want) })
			synctest.Wait()
		}
		began := time.Now()
		if p.Close(); time.Since(began) != 2*time.Minute {
			m.t.Errorf("it took %v, want Drain for the queue and Drain for the replica", time.Since(began))
		}
		clients.Wait()
	})
}

func TestAnUpdateThatFailsOnAFullMachineCostsOneReplica(t *testing.T) {
	t.Parallel()
	play(t, 3, 3, func(m *machine, p *Pool[*fake]) {
		p.Update(m.spec("broken", 3))
		if m.expect(p.Wait(m.t.Context()), errBroken); p.Status().Running != 2 {
			m.t.Errorf("%+v", p.Status().Counts)
		}
	})
}

func TestRequestsAreRefusedWhileNoReplicaStarts(t *testing.T) {
	t.Parallel()
	play(t, 1, 0, func(m *machine, p *Pool[*fake]) {
		p.Update(m.spec("broken", 1))
		m.ask(p, 0, ErrUnavailable)
		p.Update(m.spec("2", 1))
		m.ask(p, 0, nil)
	})
}

func TestNoRequestIsLostWhateverChanges(t *testing.T) {
	t.Parallel()
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		room := 1 + random.IntN(6)
		play(t, room, 1, func(m *machine, p *Pool[*fake]) {
			defer m.load(p, 7)()
			var spec Spec[*fake]
			for range 20 {
				if running := p.Status().Replicas; len(running) > 0 && random.IntN(3) == 0 {
					running[0].dead.Store(true)
				}
				if random.IntN(5) == 0 {
					p.Update(m.spec("broken", room))
					m.expect(p.Wait(m.t.Context()), errBroken)
				}
				spec = m.spec(string(rune('1'+random.IntN(3))), 1+random.IntN(room))
				p.Update(spec)
				time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
			}
			time.Sleep(time.Minute)
			ranks := map[int]bool{}
			for _, f := range p.Status().Replicas {
				if f.version == spec.Version && !f.dead.Load() {
					ranks[f.rank] = true
				}
			}
			if len(ranks) != spec.Replicas || !p.Status().Settled {
				m.t.Errorf("seed %d: ranks %v of %+v, want %d", seed, ranks, p.Status().Counts, spec.Replicas)
			}
		})
	}
}

func TestReplicasFollowTheLoadAfterTheirDelays(t *testing.T) {
	t.Parallel()
	play(t, 10, 0, func(m *machine, p *Pool[*fake]) {
		spec := m.spec("1", 0)
		spec.Autoscale = &Autoscale{
			Max:       5,
			Target:    2,
			LookBack:  time.Second,
			UpDelay:   10 * time.Second,
			DownDelay: time.Minute,
			ZeroDelay: 5 * time.Second,
		}
		p.Update(spec)
		after := func(length time.Duration, want int) {
			m.t.Helper()
			if time.Sleep(length); p.Status().Target != want {
				m.t.Errorf("%+v, want %d", p.Status().Counts, want)
			}
		}
		stop := m.load(p, 6)
		after(time.Millisecond, 1)
		after(9*time.Second, 1)
		after(time.Minute, 3)
		p.SetExternalLoad(100)
		after(12*time.Second, 5)
		p.SetExternalLoad(0)
		stop()
		after(58*time.Second, 5)
		after(4*time.Second, 1)
		for range 10 { // Each request is far shorter than a tick.
			m.ask(p, time.Millisecond, nil)
			after(3*time.Second, 1)
		}
		after(4*time.Second, 0)
	})
}
