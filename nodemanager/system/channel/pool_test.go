package channel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
)

// node is a pool that dials one other node.
type node struct {
	*Pool
	t        *testing.T
	other    *node
	accepted chan *Channel
	dials    atomic.Int32
	fenced   atomic.Bool
	delay    func() time.Duration // of each step of a connection
}

// slowConn delays each read.
type slowConn struct {
	net.Conn
	delay func() time.Duration
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(c.delay())
	return n, err
}

func newNode(t *testing.T, number byte, epoch uint64) *node {
	t.Helper()
	n := &node{t: t, accepted: make(chan *Channel, 100), delay: func() time.Duration { return 0 }}
	n.Pool = NewPool(Config{
		Node: id.Node{number}, Epoch: epoch,
		Dial: func(context.Context, id.Node, string) (net.Conn, error) {
			n.dials.Add(1)
			time.Sleep(n.delay())
			near, far := net.Pipe()
			go func() { _ = n.other.Accept(slowConn{far, n.delay}, n.cfg.Node) }() // The tests check the channels.
			return slowConn{near, n.delay}, nil
		},
		Serve: func(ch *Channel) {
			n.accepted <- ch
			<-t.Context().Done()
		},
		Fenced: func() error {
			if n.fenced.Load() {
				return errors.New("fenced")
			}
			return nil
		},
	})
	t.Cleanup(n.Close)
	return n
}

func twoNodes(t *testing.T) (a, b *node) {
	t.Helper()
	a, b = newNode(t, 1, 1), newNode(t, 2, 1)
	a.other, b.other = b, a
	return a, b
}

func (n *node) open() (*Channel, error) { return n.Open(n.t.Context(), n.other.cfg.Node, "") }

// pair opens a channel, and returns both its ends after a first frame has passed.
func (n *node) pair() (near, far *Channel) {
	n.t.Helper()
	near, err := n.open()
	if err != nil {
		n.t.Fatal(err)
	}
	write(n.t, near, frame(0, 0))
	far = <-n.other.accepted
	read(n.t, far, frame(0, 0))
	return near, far
}

func frame(size int, fill byte) []byte {
	f := append(wire.EmptyFrame(mobulav1.FrameKind_FRAME_KIND_SUBMIT), bytes.Repeat([]byte{fill}, size)...)
	f[0], f[1], f[2] = byte(size), byte(size>>8), byte(size>>16)
	return f
}

func write(t *testing.T, ch *Channel, frames []byte) {
	t.Helper()
	if _, err := ch.Write(frames); err != nil {
		t.Error(err)
	}
}

func read(t *testing.T, ch *Channel, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(ch, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the channel gives other bytes, or the error %v", err)
	}
}

func TestChannelsInBothDirectionsShareOneConnectionAndKeepTheirBytes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := twoNodes(t)
		random := rand.New(rand.NewPCG(1, 2))
		var all sync.WaitGroup
		for i := range 4 {
			near, far := []*node{a, b}[i%2].pair()
			var data []byte
			for len(data) < 2*window {
				data = append(data, frame(random.IntN(1<<random.IntN(21)), byte(random.Int()))...)
			}
			for _, ends := range [][2]*Channel{{near, far}, {far, near}} {
				all.Go(func() { write(t, ends[0], data) })
				all.Go(func() { read(t, ends[1], data) })
			}
		}
		all.Wait()
		if dials := a.dials.Load() + b.dials.Load(); dials != 1 {
			t.Errorf("the nodes have dialed %d times", dials)
		}
	})
}

func TestAChannelThatIsNotReadStopsOnlyItsOwnSender(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, _ := twoNodes(t)
		near, far := a.pair()
		data := bytes.Repeat(frame(wire.MaxPayload, 1), 4)
		n, err := near.TryWrite(data)
		if err != nil || n < window || n >= window+wire.MaxPayload {
			t.Fatalf("the channel takes %d bytes, with the error %v", n, err)
		}
		a.pair()
		go write(t, near, data[n:])
		read(t, far, data)
	})
}

func TestThePeerGetsTheLastFramesOfAClosedChannelAndItsNumberIsFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, _ := twoNodes(t)
		near, far := a.pair()
		write(t, near, frame(3, 1))
		_ = near.Close() // It never fails.
		synctest.Wait()
		write(t, far, frame(3, 2))
		if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, frame(3, 1)) {
			t.Errorf("the peer reads %v, %v", got, err)
		}
		_ = far.Close() // It never fails.
		synctest.Wait()
		if left := len(near.conn.channels) + len(far.conn.channels); left > 0 {
			t.Errorf("%d ends are left", left)
		}
		near.conn.next = 0
		if again, _ := a.pair(); again.number != near.number {
			t.Errorf("the next channel is %d", again.number)
		}
	})
}

func TestANodeCanOpenOnlySoManyChannels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := twoNodes(t)
		a.pair()
		for range channelsMax {
			if ch, err := b.open(); err != nil || ch.number == 0 || ch.number%2 == 1 {
				t.Fatalf("the channel is %v, with the error %v", ch, err)
			}
		}
		if _, err := b.open(); err == nil || !strings.Contains(err.Error(), "fewer jobs") {
			t.Errorf("one more channel has the error %v", err)
		}
	})
}

func TestNodesThatDialAtOnceKeepOneConnectionAndLoseNoChannel(t *testing.T) {
	t.Parallel()
	crossed := 0
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			a, b := twoNodes(t)
			var mu sync.Mutex
			random := rand.New(rand.NewPCG(seed, 0))
			a.delay = func() time.Duration {
				mu.Lock()
				defer mu.Unlock()
				return time.Duration(random.IntN(1 << random.IntN(12)))
			}
			b.delay = a.delay
			var both sync.WaitGroup
			var ends [2][2]*Channel
			for i, n := range []*node{a, b} {
				both.Go(func() { ends[i][0], ends[i][1] = n.pair() })
			}
			both.Wait()
			time.Sleep(2 * handshakeTimeout)
			if ends[0][0].conn != ends[1][1].conn ||
				slices.ContainsFunc(append(ends[0][:], ends[1][:]...), (*Channel).ConnectionLost) {
				t.Errorf("seed %d: the channels are not on one open connection", seed)
			}
			crossed += int(a.dials.Load()+b.dials.Load()) - 1
			ends[0][0].conn.fail(errClosed)
			time.Sleep(time.Second) // The delayed reads must end before the bubble does.
		})
	}
	if crossed < 100 {
		t.Errorf("both nodes have dialed under only %d seeds", crossed)
	}
}

func TestANewConnectionEndsTheChannelsOfItsPredecessorFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := twoNodes(t)
		_, old := a.pair()
		a.peers[b.cfg.Node].current = nil // The node has lost its end, and the reset has not arrived.
		a.pair()
		if err := old.Ended(); !errors.Is(err, errReplaced) {
			t.Errorf("the old channel has the error %v", err)
		}
	})
}

func TestAnEarlierOrDeadEpochGetsNoConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, b := twoNodes(t)
		second := newNode(t, 1, 2)
		second.other = b
		_, far := second.pair()
		if _, err := first.open(); err == nil || far.Ended() != nil {
			t.Errorf("the earlier epoch has the error %v, and the later one %v", err, far.Ended())
		}
		why := errors.New("dead")
		if !b.DeclareDead(id.Node{1}, 1, why) || b.DeclareDead(id.Node{1}, 1, why) || far.Ended() != nil {
			t.Errorf("the death of the earlier epoch is misjudged, and the later one has the error %v", far.Ended())
		}
		if b.DeclareDead(id.Node{1}, 2, why); !errors.Is(far.Ended(), why) {
			t.Errorf("the channel of the dead epoch has the error %v", far.Ended())
		}
		synctest.Wait()
		for _, n := range []*node{second, b} {
			if _, err := n.open(); err == nil || !strings.Contains(err.Error(), "declared dead") {
				t.Errorf("node %v gets the error %v", n.cfg.Node, err)
			}
		}
	})
}

func TestAFencedNodeSendsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := twoNodes(t)
		near, far := a.pair()
		a.fenced.Store(true)
		_ = near.Close() // It never fails.
		synctest.Wait()
		if far.peerClosed || !far.ConnectionLost() {
			t.Error("the peer has got a frame, or the connection is open")
		}
		for _, n := range []*node{a, b} {
			if _, err := n.open(); err == nil {
				t.Errorf("node %v has opened a channel", n.cfg.Node)
			}
		}
	})
}

func TestASilentPeerFailsTheHandshakeInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, _ := twoNodes(t)
		a.cfg.Dial = func(context.Context, id.Node, string) (net.Conn, error) {
			near, _ := net.Pipe()
			return near, nil
		}
		began := time.Now()
		if _, err := a.open(); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != handshakeTimeout {
			t.Errorf("the error after %v is %v", time.Since(began), err)
		}
	})
}

func TestFramesThatBreakTheRulesEndTheConnection(t *testing.T) {
	t.Parallel()
	closing := wire.EmptyFrame(mobulav1.FrameKind_FRAME_KIND_CHANNEL_CLOSE)
	for name, c := range map[string]struct {
		channel uint16
		frames  []byte
	}{
		"channel 0":                {0, frame(0, 0)},
		"a number of the receiver": {2, frame(0, 0)},
		"after the end":            {1, slices.Concat(closing, frame(0, 0))},
		"beyond the window":        {1, bytes.Repeat(frame(wire.MaxPayload, 0), 3)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a, _ := twoNodes(t)
				near, far := a.pair()
				wire.SendOn(near.conn.wire, c.channel, c.frames)
				near.conn.wire.Kick()
				synctest.Wait()
				if _, ok := errors.AsType[*wire.ProtocolError](far.conn.err); !ok {
					t.Errorf("the connection has the error %v", far.conn.err)
				}
			})
		})
	}
}
