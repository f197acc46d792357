package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFetchReadsEveryByte(t *testing.T) {
	t.Parallel()
	const before = 4097 // where the value begins in its file
	sizes := []int{0, 1, 100 << 10, pieceBytes, rangeBytes, rangeBytes + 1, 9*rangeBytes + 77}
	all := noise(1, before+sizes[len(sizes)-1])
	path := filepath.Join(t.TempDir(), "values")
	if err := os.WriteFile(path, all, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close() //nolint:errcheck // it was only read
	var inUse atomic.Int32
	n := (&node{find: func(_ context.Context, k Key) (Source, error) {
		inUse.Add(1)
		return Source{File: file, Offset: before, Size: int64(sizes[k.ID[0]]), Close: func() { inUse.Add(-1) }}, nil
	}}).start(t)
	c := n.client(Config{})
	for i, size := range sizes {
		to := make([]byte, size)
		if err := c.Fetch(t.Context(), object(byte(i)), to); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		if !bytes.Equal(to, all[before:before+size]) {
			t.Errorf("%d bytes are others than those that were sent", size)
		}
		if got, err := c.Size(t.Context(), Key{Kind: KindExecutable, ID: [20]byte{byte(i)}}); err != nil ||
			got != int64(size) {
			t.Errorf("length is %d, want %d: %v", got, size, err)
		}
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	for range n.opened.Load() {
		if err := <-n.errs; err != nil {
			t.Errorf("a connection that was closed is an error: %v", err)
		}
	}
	if left := inUse.Load(); left != 0 {
		t.Errorf("%d sources are still in use", left)
	}
}

func TestErrorsSayWhatHappened(t *testing.T) {
	t.Parallel()
	n := (&node{find: func(ctx context.Context, k Key) (Source, error) {
		switch k.ID[0] {
		case 1:
			return Source{File: bytes.NewReader(nil), Size: 5}, nil
		case 2:
			return Source{}, errors.New("its disk was pulled out")
		}
		return has(nil)(ctx, k)
	}}).start(t)
	c := n.client(Config{Connections: 1})
	for _, x := range []struct {
		first byte
		size  int
		want  error
		says  string
	}{
		{first: 0, size: 5, want: ErrGone, says: "fetch object 00"},
		{first: 0, size: 0, want: ErrGone},
		{first: 1, size: 7, want: ErrSize, says: "5 bytes, expected 7"},
		{first: 1, size: 5, want: ErrRefused, says: "EOF"}, // the source is shorter than it says
		{first: 2, size: 5, want: ErrRefused, says: "its disk was pulled out"},
	} {
		err := c.Fetch(t.Context(), object(x.first), make([]byte, x.size))
		if !errors.Is(err, x.want) || !strings.Contains(err.Error(), x.says) {
			t.Errorf("%d bytes of object %d: %v; want %v, with %q", x.size, x.first, err, x.want, x.says)
		}
	}
	if _, err := c.Size(t.Context(), object(0)); !errors.Is(err, ErrGone) {
		t.Errorf("length of what is gone: %v", err)
	}
	if opened := n.opened.Load(); opened != 1 {
		t.Errorf("these answers took %d connections, want 1", opened)
	}
	if err := c.Fetch(t.Context(), object(0), make([]byte, 20*rangeBytes)); !errors.Is(err, ErrGone) {
		t.Errorf("a long one that is gone: %v", err)
	}
	_ = c.Close()
	if err := c.Fetch(t.Context(), object(1), nil); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestMalformedRequestEndsTheConnectionWithAReason(t *testing.T) {
	t.Parallel()
	n := (&node{find: has(nil)}).start(t)
	nc, err := n.dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close() //nolint:errcheck // the other side has ended it
	if _, err := nc.Write(bytes.Repeat([]byte{7}, RequestBytes)); err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(nc)
	if err != nil || len(all) < answerBytes || status(all[0]) != statusMalformed ||
		!strings.Contains(string(all), "asks for 7") {
		t.Errorf("the answer is %q, %v", all, err)
	}
	if err := <-n.errs; !errors.Is(err, errMalformed) {
		t.Errorf("Serve returned %v", err)
	}
}

// fragile is a connection that breaks when it has sent a number of bytes, all connections of a node together.
type fragile struct {
	net.Conn
	left *atomic.Int64
}

func (f fragile) Write(b []byte) (int, error) {
	if left := f.left.Add(-int64(len(b))); left < 0 && left+int64(len(b)) >= 0 {
		_ = f.Close()
	}
	return f.Conn.Write(b)
}

func TestMissingBytesAreFetchedOverAnotherConnection(t *testing.T) {
	t.Parallel()
	want := noise(2, 5*rangeBytes+3)
	for _, connections := range []int{1, 4} {
		var left atomic.Int64
		left.Store(int64(len(want)) / 2)
		n := (&node{
			wrap: func(nc net.Conn) net.Conn { return fragile{nc, &left} }, find: has(map[byte][]byte{0: want}),
		}).start(t)
		got, received := make([]byte, len(want)), new(atomic.Uint64)
		d := NewDownload(int64(len(want)), received)
		d.Into(got)
		if err := n.client(Config{Connections: connections}).Resume(t.Context(), object(0), d); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Error("bytes are others than those that were sent")
		}
		if received.Load() != uint64(len(want)) || n.opened.Load() < 2 {
			t.Errorf("%d of %d bytes have arrived over %d connections", received.Load(), len(want), n.opened.Load())
		}
	}
}

func TestConnectionsThatWereClosedWhileIdleAreReplaced(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var accepted []net.Conn
	n := (&node{
		find: has(map[byte][]byte{0: noise(3, 6*rangeBytes)}),
		wrap: func(nc net.Conn) net.Conn {
			mu.Lock()
			defer mu.Unlock()
			accepted = append(accepted, nc)
			return nc
		},
	}).start(t)
	c := n.client(Config{Connections: 2 * failuresMax})
	for range 3 {
		if err := c.Fetch(t.Context(), object(0), make([]byte, 6*rangeBytes)); err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		for _, nc := range accepted {
			_ = nc.Close()
		}
		mu.Unlock()
	}
}

func TestFetchGivesUpWhenNoConnectionLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		c := NewClient(t.Context(), func(context.Context) (net.Conn, error) {
			dials++
			return nil, errors.New("nobody listens")
		}, Config{})
		defer c.Close() //nolint:errcheck // it returns none
		err := c.Fetch(t.Context(), object(0), make([]byte, 8))
		if !errors.Is(err, ErrDisconnected) || !strings.Contains(err.Error(), "nobody listens") ||
			dials != failuresMax {
			t.Errorf("after %d connections: %v", dials, err)
		}
	})
}

// pipe returns a client of a node that answers in memory, and counts connections that are open there.
func pipe(serve func(net.Conn), cfg Config) (c *Client, open *atomic.Int32) {
	open = new(atomic.Int32)
	return NewClient(context.Background(), func(context.Context) (net.Conn, error) {
		near, far := net.Pipe()
		open.Add(1)
		go func() {
			defer open.Add(-1)
			serve(far)
		}()
		return near, nil
	}, cfg), open
}

func TestAStalledNodeFailsTheRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := pipe(func(nc net.Conn) { _, _ = io.Copy(io.Discard, nc) }, Config{})
		defer c.Close() //nolint:errcheck // it returns none
		began := time.Now()
		err := c.Fetch(t.Context(), object(0), make([]byte, 8))
		if took := time.Since(began); !errors.Is(err, ErrStalled) || took > stallTimeout {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, open := pipe(func(nc net.Conn) {
			if err := Serve(nc, has(map[byte][]byte{0: {1, 2, 3}})); err != nil {
				t.Error(err)
			}
		}, Config{IdleAfter: time.Minute})
		defer c.Close() //nolint:errcheck // it returns none
		for range 2 {
			if err := c.Fetch(t.Context(), object(0), make([]byte, 3)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(59 * time.Second)
			if n := open.Load(); n != 1 {
				t.Errorf("%d connections are open before their time is over, want 1", n)
			}
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if n := open.Load(); n != 0 {
			t.Errorf("%d connections are open that nobody needs", n)
		}
	})
}

func TestCancellingEndsAFetchAtOnce(t *testing.T) {
	t.Parallel()
	asked, release := make(chan struct{}, 64), make(chan struct{})
	n := (&node{find: func(context.Context, Key) (Source, error) {
		asked <- struct{}{}
		<-release
		return Source{}, ErrGone
	}}).start(t)
	t.Cleanup(func() { close(release) })
	c := n.client(Config{})
	why := errors.New("the job has ended")
	for _, size := range []int{8, 20 * rangeBytes} {
		ctx, cancel := context.WithCancelCause(t.Context())
		done := make(chan error)
		go func() { done <- c.Fetch(ctx, object(0), make([]byte, size)) }()
		<-asked
		cancel(why)
		if err := <-done; !errors.Is(err, why) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	want := noise(5, 3*rangeBytes)
	n := (&node{find: has(map[byte][]byte{0: want})}).start(t)
	c := n.client(Config{Connections: 3})
	c.speed.handshake, c.speed.several = time.Hour, true
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() {
			got := make([]byte, len(want))
			if err := c.Fetch(t.Context(), object(0), got); err != nil || !bytes.Equal(got, want) {
				t.Errorf("bytes or error are wrong: %v", err)
			}
		})
	}
	wg.Wait()
	if most := n.most.Load(); most > 3 {
		t.Errorf("%d connections were open at a time, want 3 at most", most)
	}
}

func TestARequestOutlastsAnOutageUpToItsLimit(t *testing.T) {
	t.Parallel()
	for outage, want := range map[time.Duration]error{20 * time.Second: nil, time.Minute: ErrStalled} {
		synctest.Test(t, func(t *testing.T) {
			began, value := time.Now(), noise(1, 8)
			c, _ := pipe(func(nc net.Conn) {
				if time.Since(began) < outage {
					_, _ = io.Copy(io.Discard, nc)
				}
				_ = Serve(nc, has(map[byte][]byte{0: value}))
			}, Config{Outage: 25 * time.Second})
			defer c.Close() //nolint:errcheck // it returns none
			got := make([]byte, len(value))
			if err := c.Fetch(t.Context(), object(0), got); !errors.Is(err, want) ||
				err == nil && !bytes.Equal(got, value) {
				t.Errorf("after an outage of %v: %v, %v", outage, got, err)
			}
		})
	}
}
