package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// silenced is a connection that sends a number of bytes, and nothing afterwards.
type silenced struct {
	net.Conn
	left *int
}

func (s silenced) Write(b []byte) (int, error) {
	n := min(len(b), *s.left)
	if *s.left -= n; n > 0 {
		if _, err := s.Conn.Write(b[:n]); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func unlocked(f func()) { f() }

func TestAPullLeavesASilentSourceAndKeepsItsBytes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, left := noise(1, 3*pieceBytes), pieceBytes*3/2 // The source stops in the middle of a piece.
		find := has(map[byte][]byte{0: data})
		silent, _ := pipe(func(nc net.Conn) { _ = Serve(silenced{nc, &left}, find) }, Config{})
		defer silent.Close() //nolint:errcheck // it returns none
		d, began := receiving(make([]byte, len(data))), time.Now()
		p := NewPull(d)
		p.ReadFrom(From{Client: silent, Key: object(0), Optional: true})
		err := p.Run(t.Context(), unlocked, func(err error, progress bool) {
			if !errors.Is(err, ErrNotYet) || !progress {
				t.Errorf("the source has failed with %v, progress: %v", err, progress)
			}
			p.ReadFrom(From{Client: serving(t, find), Key: object(0)})
		})
		if err != nil || !bytes.Equal(d.to, data) || d.received.Load() != uint64(len(data)) ||
			time.Since(began) != optionalSilence {
			t.Errorf("%d bytes after %v, error %v", d.received.Load(), time.Since(began), err)
		}
	})
}

func TestAPullStaysWithARelayThatWaitsForItsOwnSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data := noise(1, 1000)
		relayed := receiving(data)
		time.AfterFunc(3*optionalSilence, func() { relayed.add(0, len(data)) })
		p := NewPull(receiving(make([]byte, len(data))))
		p.ReadFrom(From{Client: relaying(t, relayed), Key: object(0), Optional: true})
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		if err := p.Run(ctx, unlocked, func(err error, _ bool) { cancel(err) }); err != nil {
			t.Error(err)
		}
	})
}

func TestPullsThatChangeTheirSourcesAtRandomGetEveryByteOnce(t *testing.T) {
	t.Parallel()
	values := map[byte][]byte{0: noise(0, 1), 1: noise(1, pieceBytes+1), 2: noise(2, 2*rangeBytes+9)}
	clients := []*Client{
		(&node{find: has(values)}).start(t).client(Config{}), (&node{find: has(values)}).start(t).client(Config{}),
	}
	var pulls sync.WaitGroup
	for seed := range uint64(12) {
		pulls.Go(func() {
			rng, first := rand.New(rand.NewPCG(seed, 0)), byte(seed%3)
			d := receiving(make([]byte, len(values[first])))
			p := NewPull(d)
			var mu sync.Mutex
			locked := func(f func()) {
				mu.Lock()
				defer mu.Unlock()
				f()
			}
			done := inBackground(func() error {
				return p.Run(t.Context(), locked, func(err error, _ bool) { t.Errorf("a source has failed: %v", err) })
			})
			for range 20 {
				locked(func() { p.ReadFrom(From{Client: clients[rng.IntN(2)], Key: object(first)}) })
				time.Sleep(time.Duration(rng.IntN(3000)) * time.Microsecond) // Any time is right.
			}
			if err := <-done; err != nil || !bytes.Equal(d.to, values[first]) || d.Bytes() != int64(d.received.Load()) {
				t.Errorf("seed %d: %d bytes have arrived, error %v", seed, d.received.Load(), err)
			}
		})
	}
	pulls.Wait()
}

func TestNothingWritesToTheBufferOfACancelledFetch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, paused := noise(1, pieceBytes), new(atomic.Bool)
		resume := make(chan struct{})
		c, open := pipe(func(nc net.Conn) {
			_ = Serve(pausing{nc, paused, resume}, has(map[byte][]byte{0: data}))
		}, Config{})
		defer c.Close() //nolint:errcheck // it returns none
		ctx, cancel := context.WithCancel(t.Context())
		buffer := make([]byte, len(data))
		done := inBackground(func() error { return c.Fetch(ctx, object(0), buffer) })
		synctest.Wait()
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v", err)
		}
		before, got := slices.Clone(buffer), make([]byte, len(data))
		close(resume)
		if err := c.Fetch(t.Context(), object(0), got); err != nil || !bytes.Equal(got, data) || open.Load() != 1 {
			t.Errorf("the next fetch has other bytes, or %d connections, or the error %v", open.Load(), err)
		}
		if !bytes.Equal(buffer, before) || bytes.Equal(buffer, data) {
			t.Error("the buffer was filled")
		}
	})
}

// pausing is a connection that waits in the middle of its first write.
type pausing struct {
	net.Conn
	paused *atomic.Bool
	resume chan struct{}
}

func (p pausing) Write(b []byte) (int, error) {
	if p.paused.Swap(true) {
		return p.Conn.Write(b)
	}
	half, err := p.Conn.Write(b[:len(b)/2])
	<-p.resume
	rest, restError := p.Conn.Write(b[half:])
	return half + rest, errors.Join(err, restError)
}

func TestAPullPreparesItsBufferWhileTheBytesArrive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, full := noise(1, 8*rangeBytes), errors.New("the machine is out of memory")
		d := NewDownload(int64(len(data)), new(atomic.Uint64))
		d.IntoUnbacked(make([]byte, len(data)), func(n uint64) error {
			if n > 7*rangeBytes {
				return full
			}
			return nil
		})
		p := NewPull(d)
		client, _ := behindLink(t, 50e6, has(map[byte][]byte{0: data}))
		p.ReadFrom(From{Client: client, Key: object(0)})
		err := p.Run(t.Context(), unlocked, func(err error, _ bool) { t.Errorf("the source is blamed for %v", err) })
		if !errors.Is(err, full) || d.Bytes() < rangeBytes || d.Bytes() > 7*rangeBytes {
			t.Errorf("%d bytes have arrived, and the error is %v", d.Bytes(), err)
		}
	})
}

func TestAllFetchesLeaveASilentSourceTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := pipe(func(nc net.Conn) { _, _ = io.Copy(io.Discard, nc) }, Config{})
		defer c.Close() //nolint:errcheck // it returns none
		began := time.Now()
		var fetches sync.WaitGroup
		for range 3 * fetchesMax {
			fetches.Go(func() {
				if err := c.resume(
					t.Context(),
					object(0),
					receiving([]byte{0}),
					optionalSilence,
				); !errors.Is(
					err,
					ErrNotYet,
				) {
					t.Error(err)
				}
			})
		}
		if fetches.Wait(); time.Since(began) != optionalSilence {
			t.Errorf("they have taken %v", time.Since(began))
		}
	})
}

func TestAnOptionalSourceBehindAFirewallIsAwaitedOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewClient(t.Context(), func(ctx context.Context) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}, Config{})
		for _, want := range []time.Duration{optionalSilence, 0, optionalSilence} {
			began := time.Now()
			err := c.resume(t.Context(), object(0), receiving([]byte{0}), optionalSilence)
			if !errors.Is(err, ErrNotYet) || time.Since(began) != want {
				t.Errorf("%v after %v, want %v", err, time.Since(began), want)
			}
			time.Sleep(unreachableFor * 3 / 4)
		}
	})
}

func TestAUnixSocketIsOnThisMachine(t *testing.T) {
	t.Parallel()
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		l, err := new(net.ListenConfig).Listen(t.Context(), network, address)
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		serving.Go(func() {
			if nc, err := l.Accept(); err == nil {
				_ = Serve(
					nc,
					func(context.Context, Key) (Source, error) { return Source{}, nil },
				) // Size reports a failure.
			}
		})
		c := NewClient(t.Context(), func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, l.Addr().String())
		}, Config{})
		if _, err := c.Size(
			t.Context(),
			Key{Kind: KindObject},
		); err != nil ||
			c.OnThisMachine() != (network == "unix") {
			t.Errorf("over %s, the node is on this machine: %v, error %v", network, c.OnThisMachine(), err)
		}
		if err := errors.Join(c.Close(), l.Close()); err != nil {
			t.Error(err)
		}
		serving.Wait()
	}
}
