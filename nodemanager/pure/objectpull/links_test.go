package objectpull

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// The simulation moves bytes over links of a limited rate, in steps of time. One node chooses all sources. Connections
// share a link equally. A new connection costs two round trips, and a relay passes bytes on one step after their
// arrival. The simulation leaves out the slow start of TCP, and the CPU time of all nodes.

// A reader reports its rate once in reportInterval, and leaves a source without power after silence.
const reportInterval, silence = 50 * time.Millisecond, 1250 * time.Millisecond

type linkHost struct {
	id       id.Node
	up, down float64 // in bytes per second
	off      bool
	flows    []*flow // by value
	pipes    []*pipe // to its sources

	received, reported, rate float64
	missing                  int
	done                     time.Duration

	upLeft, downLeft   float64 // in this step
	upPipes, downPipes int
}

// flow is one value on one host.
type flow struct {
	value      int
	have, sent float64
	pipe       *pipe
	request    int // counts its sources; bytes of an earlier one are discarded
}

// pipe is the connection of a reader to a source.
type pipe struct {
	from, to      *linkHost
	open          time.Duration
	flows         []*flow
	wanted, given float64 // in this step
}

type links struct {
	t         *testing.T
	roundTrip time.Duration
	step, now time.Duration
	hosts     []*linkHost
	byID      map[id.Node]*linkHost
	pipes     []*pipe
	load      Load
	values    []*Object
	size      float64
	events    map[time.Duration][]func()
	moves     int
	rng       *rand.Rand
}

// newLinks returns hosts, of which the first origins ones share the values between them.
func newLinks(t *testing.T, origins, readers, values int, size, rate float64, roundTrip time.Duration) *links {
	t.Helper()
	long.UnderRace(t, "the simulation computes for a minute in one goroutine")
	l := &links{
		t: t, roundTrip: roundTrip, step: time.Duration(64e3/rate*1e6) * time.Microsecond, size: size,
		rng: rand.New(rand.NewPCG(1, 2)), byID: make(map[id.Node]*linkHost), events: make(map[time.Duration][]func()),
	}
	for i := range origins + readers {
		h := &linkHost{id: id.Node{1, byte(i), byte(i >> 8)}, up: rate, down: rate}
		for v := range values {
			h.flows = append(h.flows, &flow{value: v})
		}
		l.hosts, l.byID[h.id] = append(l.hosts, h), h
	}
	for v := range values {
		origin := l.hosts[v*origins/values]
		origin.flows[v].have = size
		l.values = append(l.values, New(Config{
			Upstream: origin.peer(), AtUpstream: true, Owner: true, Size: uint64(size), Load: &l.load, Value: v,
		}))
	}
	return l
}

func (h *linkHost) peer() Peer { return Peer{Node: h.id, Link: h} }

func (l *links) after(d time.Duration, f func()) {
	at := l.now + max((d+l.step-1).Truncate(l.step), l.step)
	l.events[at] = append(l.events[at], f)
}

// ask sends a host's question about a value.
func (l *links) ask(h *linkHost, v int, avoid ...id.Node) {
	l.after(l.roundTrip/2, func() {
		source := l.values[v].Locate(Request{From: h.peer(), Receiving: true, Avoid: avoid})[0].Peer
		l.after(l.roundTrip/2, func() { l.read(h, h.flows[v], l.byID[source.Node]) })
	})
}

// read continues a flow from a source.
func (l *links) read(h *linkHost, f *flow, source *linkHost) {
	if f.have == l.size {
		return
	}
	if f.pipe != nil {
		f.pipe.flows = slices.DeleteFunc(f.pipe.flows, func(other *flow) bool { return other == f })
	}
	i := slices.IndexFunc(h.pipes, func(p *pipe) bool { return p.from == source })
	if i < 0 {
		p := &pipe{from: source, to: h, open: l.now + 2*l.roundTrip}
		i, h.pipes, l.pipes = len(h.pipes), append(h.pipes, p), append(l.pipes, p)
	}
	f.request++
	p, request := h.pipes[i], f.request
	f.pipe, f.sent = p, f.have
	l.watch(h, f)
	l.after(max(p.open-l.now, 0)+l.roundTrip/2, func() {
		if f.request == request {
			p.flows = append(p.flows, f)
		}
	})
}

// report sends a host's rate, for as long as it lacks values.
func (l *links) report(h *linkHost) {
	// Bytes arrive in bursts, and wait behind lost packets. So the rate of a slow link varies widely.
	counted := max(h.reported, h.received-l.rng.Float64()*150e3)
	rate := (counted - h.reported) / reportInterval.Seconds()
	if h.reported = counted; h.missing == 0 || h.off {
		return
	}
	l.after(reportInterval, func() { l.report(h) })
	before := h.rate
	if h.rate = rate; rate+before == 0 {
		return
	}
	l.after(l.roundTrip/2, func() {
		for _, m := range l.load.Report(h.id, rate) {
			l.moves++
			reader := l.byID[m.Reader.Node]
			v, _ := m.Value.(int)
			l.after(l.roundTrip/2, func() { l.read(reader, reader.flows[v], l.byID[m.Source.Node]) })
		}
	})
}

// cutPower stops a host.
func (l *links) cutPower(off *linkHost) {
	off.off = true
	for _, h := range l.hosts {
		for _, f := range h.flows {
			l.watch(h, f)
		}
	}
}

// watch lets a reader ask again, once it has noticed that its source has no power.
func (l *links) watch(h *linkHost, f *flow) {
	if request := f.request; f.pipe != nil && f.pipe.from.off {
		l.after(silence, func() {
			if f.request == request && f.have < l.size {
				l.ask(h, f.value, f.pipe.from.id)
			}
		})
	}
}

// share divides the links among the connections that have bytes to send.
func (l *links) share() (active []*pipe) {
	for _, h := range l.hosts {
		h.upLeft, h.downLeft = h.up*l.step.Seconds(), h.down*l.step.Seconds()
	}
	for _, p := range l.pipes {
		p.wanted, p.given = 0, 0
		for _, f := range p.flows {
			p.wanted += max(p.from.flows[f.value].have-f.sent, 0)
		}
		if p.wanted > 0 && !p.from.off && !p.to.off {
			active = append(active, p)
		}
	}
	for hungry, round := slices.Clone(active), 0; len(hungry) > 0 && round < 4; round++ {
		for _, p := range hungry {
			p.from.upPipes++
			p.to.downPipes++
		}
		for _, p := range hungry {
			n := min(p.wanted-p.given, p.from.upLeft/float64(p.from.upPipes), p.to.downLeft/float64(p.to.downPipes))
			p.given, p.from.upLeft, p.to.downLeft = p.given+n, p.from.upLeft-n, p.to.downLeft-n
			p.from.upPipes--
			p.to.downPipes--
		}
		hungry = slices.DeleteFunc(hungry, func(p *pipe) bool {
			return min(p.wanted-p.given, p.from.upLeft, p.to.downLeft) < 1
		})
	}
	return active
}

// send puts the bytes of one step on a connection.
func (l *links) send(p *pipe) {
	for _, f := range p.flows {
		end := min(p.from.flows[f.value].have, f.sent+p.given)
		if end <= f.sent {
			continue
		}
		request := f.request
		p.given, f.sent = p.given-(end-f.sent), end
		l.after(l.step+l.roundTrip/2, func() {
			if f.request == request {
				l.arrive(p.to, f, end)
			}
		})
	}
	p.flows = slices.DeleteFunc(p.flows, func(f *flow) bool { return f.sent == l.size })
}

func (l *links) arrive(h *linkHost, f *flow, end float64) {
	if h.received, f.have = h.received+end-f.have, end; end == l.size {
		h.missing, h.done = h.missing-1, l.now
		l.after(l.roundTrip/2, func() { l.values[f.value].Copied(h.peer()) })
	}
}

// run lets the readers ask for all values within a time. It returns when the last reader has finished, apart from one
// host, as a multiple of the time that a link needs for all values.
func (l *links) run(readers []*linkHost, within time.Duration, except *linkHost) float64 {
	needed := l.size * float64(len(l.values)) / l.hosts[0].down
	for i, h := range readers {
		h.missing = len(l.values)
		l.after(within*time.Duration(i)/time.Duration(len(readers)), func() {
			l.after(reportInterval, func() { l.report(h) })
			for v := range l.values {
				l.after(time.Duration(v)*50*time.Microsecond, func() { l.ask(h, v) })
			}
		})
	}
	for slices.ContainsFunc(readers, func(h *linkHost) bool { return h.missing > 0 && h != except }) {
		if l.now += l.step; l.now.Seconds() > 20*needed {
			l.t.Fatal("a reader does not finish")
		}
		for _, event := range l.events[l.now] {
			event()
		}
		delete(l.events, l.now)
		for _, p := range l.share() {
			l.send(p)
		}
	}
	return l.now.Seconds() / needed
}

func TestBroadcastsTakeLittleMoreThanTheLinksNeed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                     string
		origins, readers, values int
		size, goal               float64
	}{
		{"one value", 1, 8, 1, 100e6, 1.15},
		{"one value", 1, 24, 1, 100e6, 1.15},
		{"many values", 1, 8, 200, 0.5e6, 1.25},
		{"many values", 1, 24, 200, 0.5e6, 1.25},
		{"two halves", 2, 6, 10, 10e6, 1.2},
	} {
		for roundTrip, allowance := range map[time.Duration]float64{time.Millisecond / 2: 1, 20 * time.Millisecond: 1.2} {
			for _, within := range []time.Duration{0, 30 * time.Millisecond} {
				l := newLinks(t, c.origins, c.readers, c.values, c.size, 50e6, roundTrip)
				got := l.run(l.hosts[c.origins:], within, nil)
				t.Logf("%s, %d readers within %v, round trip %v: %.2f, %d moves",
					c.name, c.readers, within, roundTrip, got, l.moves)
				if got > c.goal*allowance {
					t.Errorf("that is more than %.2f", c.goal*allowance)
				}
			}
		}
	}
}

func TestABroadcastToAThousandNodes(t *testing.T) {
	t.Parallel()
	l := newLinks(t, 1, 1000, 1, 1e9, 1.25e9, time.Millisecond/2)
	l.step = 50 * time.Microsecond
	got := l.run(l.hosts[1:], 20*time.Millisecond, nil)
	if t.Logf("it takes %.2f times one copy", got); got > 1.5 {
		t.Error("that is more than 1.5")
	}
}

func TestASlowHostHarmsOnlyItself(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		values   int
		up, down float64
	}{
		{"both directions", 1, 0.1, 0.1},
		{"only its sending", 1, 0.1, 1},
		{"many values", 200, 0.1, 0.1},
	} {
		worst := 0.0
		for run := range 32 {
			rate := []float64{15e6, 50e6}[run/16]
			l := newLinks(t, 1, 8, c.values, 100e6/float64(c.values), rate, time.Millisecond/2)
			slow := l.hosts[1+run%8]
			l.rng, slow.up, slow.down = rand.New(rand.NewPCG(uint64(run), 0)), c.up*rate, c.down*rate
			worst = max(worst, l.run(l.hosts[1:], 10*time.Millisecond, slow))
		}
		if t.Logf("%s: the others take up to %.2f", c.name, worst); worst > 1.3 {
			t.Error("that is more than 1.3")
		}
	}
}

func TestTheOthersLoseLessThanTwoSecondsIfARelayLosesItsPower(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for _, values := range []int{1, 200} {
		for place := 1; place <= 8; place++ {
			l := newLinks(t, 1, 8, values, 200e6/float64(values), 50e6, time.Millisecond/2)
			l.after(time.Duration(rng.IntN(3500))*time.Millisecond, func() { l.cutPower(l.hosts[place]) })
			if lost := (l.run(l.hosts[1:], 10*time.Millisecond, l.hosts[place]) - 1) * 4; lost > 2 {
				t.Errorf("%d values, relay %d: the others lose %.2f s", values, place, lost)
			}
		}
	}
}

func TestOnlyTheFirstBroadcastTriesAnotherFirstReader(t *testing.T) {
	t.Parallel()
	first := newLinks(t, 1, 8, 1, 100e6, 50e6, time.Millisecond/2)
	first.run(first.hosts[1:], 0, nil)
	second := newLinks(t, 1, 8, 1, 100e6, 50e6, time.Millisecond/2)
	second.load.usual, second.load.compared = first.load.usual, first.load.compared
	if second.run(second.hosts[1:], 0, nil); first.moves != 2 || second.moves != 0 {
		t.Errorf("the first broadcast has %d moves, and the second has %d", first.moves, second.moves)
	}
}

func TestAHostThatBecomesSlowIsNoticedWithinASecond(t *testing.T) {
	t.Parallel()
	for place := 1; place <= 8; place++ {
		l := newLinks(t, 1, 8, 1, 200e6, 50e6, time.Millisecond/2)
		slow := l.hosts[place]
		l.after(time.Second, func() { slow.up, slow.down = 5e6, 5e6 })
		if lost := (l.run(l.hosts[1:], 10*time.Millisecond, slow) - 1) * 4; lost > 1 {
			t.Errorf("host %d: the others lose %.2f s", place, lost)
		}
	}
}
