package transfer

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// limited is a connection that sends a number of bytes per second.
type limited struct {
	net.Conn
	rate time.Duration
}

func (l limited) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Second / l.rate)
	return l.Conn.Write(b)
}

// behindLink returns a client of a node whose connections carry a number of bytes per second each, and their count.
func behindLink(t *testing.T, rate int, find func(context.Context, Key) (Source, error)) (*Client, *atomic.Int32) {
	t.Helper()
	c, open := pipe(func(nc net.Conn) { _ = Serve(limited{nc, time.Duration(rate)}, find) }, Config{})
	t.Cleanup(func() {
		_ = c.Close()
		time.Sleep(stallTimeout) // A write may still be under way.
	})
	return c, open
}

func TestAValuePassesThoseThatWereRequestedInBulk(t *testing.T) {
	t.Parallel()
	const rate, urgentBytes = 50e6, 2e6
	for _, bulk := range []struct{ before, after, size int }{{4, 0, 10e6}, {200, 0, 2e5}, {2, 2, 10e6}} {
		synctest.Test(t, func(t *testing.T) {
			values := map[byte][]byte{0: noise(1, bulk.size), 1: noise(2, urgentBytes)}
			c, _ := behindLink(t, rate, has(values))
			var fetches sync.WaitGroup
			var took time.Duration
			fetch := func(first byte) {
				fetches.Go(func() {
					got, began := make([]byte, len(values[first])), time.Now()
					if err := c.Fetch(t.Context(), object(first), got); err != nil || !bytes.Equal(got, values[first]) {
						t.Errorf("other bytes have arrived, error %v", err)
					}
					if first == 1 {
						took = time.Since(began)
					}
				})
				synctest.Wait()
			}
			for i := range bulk.before + 1 + bulk.after {
				if i == bulk.before {
					fetch(1)
				} else {
					fetch(0)
				}
			}
			if fetches.Wait(); took.Seconds() > 3.5*urgentBytes/rate {
				t.Errorf("beside %+v, the value has taken %v", bulk, took)
			}
		})
	}
}

func TestValuesThatWaitForTheirTurnAreNotInUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		value := noise(1, 2*pieceBytes)
		var inUse atomic.Int32
		c, _ := behindLink(t, 1e6, func(context.Context, Key) (Source, error) {
			inUse.Add(1)
			return Source{File: bytes.NewReader(value), Size: int64(len(value)), Close: func() { inUse.Add(-1) }}, nil
		})
		done := make([]<-chan error, 30)
		for i := range done {
			done[i] = inBackground(func() error { return c.Fetch(t.Context(), object(0), make([]byte, len(value))) })
		}
		time.Sleep(time.Second)
		if synctest.Wait(); inUse.Load() > int32(len(orders)) {
			t.Errorf("%d values are in use", inUse.Load())
		}
		for _, result := range done {
			if err := <-result; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestOnlyAFastNetworkGetsSeveralConnections(t *testing.T) {
	t.Parallel()
	value := noise(1, 10*rangeBytes)
	for rate, want := range map[int]int32{100e6: 1, 1e9: 4} {
		synctest.Test(t, func(t *testing.T) {
			c, open := behindLink(t, rate, has(map[byte][]byte{0: value}))
			got := make([]byte, len(value))
			if err := c.Fetch(t.Context(), object(0), got); err != nil || !bytes.Equal(got, value) {
				t.Errorf("other bytes have arrived, error %v", err)
			}
			if open.Load() != want {
				t.Errorf("%d bytes per second: %d connections, want %d", rate, open.Load(), want)
			}
		})
	}
}

func TestAValueThatIsSlowToFindAgainDelaysNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		values, finds := map[byte][]byte{0: noise(1, 8*pieceBytes), 1: noise(2, 1000)}, new(atomic.Int32)
		c, _ := behindLink(t, 10e6, func(ctx context.Context, k Key) (Source, error) {
			if k.ID[0] == 1 && finds.Add(1) == 2 { // It was spilled while it waited for its turn.
				time.Sleep(3 * time.Second)
			}
			return has(values)(ctx, k)
		})
		began, got := time.Now(), make([]byte, 1000)
		other := inBackground(func() error { return c.Fetch(t.Context(), object(0), make([]byte, 8*pieceBytes)) })
		synctest.Wait()
		spilled := inBackground(func() error { return c.Fetch(t.Context(), object(1), got) })
		if err := <-other; err != nil || time.Since(began) > time.Second {
			t.Errorf("the other value has taken %v, error %v", time.Since(began), err)
		}
		if err := <-spilled; err != nil || !bytes.Equal(got, values[1]) || finds.Load() != 2 {
			t.Errorf("the value was looked for %d times, error %v", finds.Load(), err)
		}
	})
}
