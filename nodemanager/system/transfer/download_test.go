package transfer

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// receiving returns a download of data, of which nothing has arrived yet.
func receiving(data []byte) *Download {
	d := NewDownload(int64(len(data)), new(atomic.Uint64))
	d.Into(data)
	return d
}

// serving returns a client of a node that serves in memory.
func serving(t *testing.T, find func(context.Context, Key) (Source, error)) *Client {
	t.Helper()
	c, _ := pipe(func(nc net.Conn) { _ = Serve(nc, find) }, Config{})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// relaying returns a client of a node that has some downloads, by the first byte of their ids.
func relaying(t *testing.T, downloads ...*Download) *Client {
	t.Helper()
	return serving(t, func(_ context.Context, k Key) (Source, error) { return downloads[k.ID[0]].Source(), nil })
}

// inBackground calls f, and returns a channel for its result.
func inBackground(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func TestARelayPassesBytesOnAsTheyArrive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data := noise(1, 3*relayBytes+5)
		relayed, got := receiving(data), receiving(make([]byte, len(data)))
		c := relaying(t, relayed)
		done := inBackground(func() error { return c.Resume(t.Context(), object(0), got) })
		for offset := 0; offset < len(data); offset += relayBytes {
			relayed.add(int64(offset), min(relayBytes, len(data)-offset))
			if synctest.Wait(); got.Bytes() != relayed.Bytes() {
				t.Fatalf("the relay has %d bytes, and its reader has %d", relayed.Bytes(), got.Bytes())
			}
		}
		if err := <-done; err != nil || !bytes.Equal(got.to, data) {
			t.Errorf("other bytes have arrived, error %v", err)
		}
		relayed.Close(ErrGone)
		if err := c.Fetch(t.Context(), object(0), got.to); !errors.Is(err, ErrGone) {
			t.Errorf("a closed download gives the error %v", err)
		}
	})
}

func TestValuesThatARelayLacksDelayNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data := noise(1, 1000)
		lacking, complete := receiving(data), receiving(data)
		complete.add(0, len(data))
		c, began := relaying(t, lacking, complete), time.Now()
		var waits []<-chan error
		for range 100 {
			waits = append(waits, inBackground(func() error {
				return c.Fetch(t.Context(), object(0), make([]byte, len(data)))
			}))
		}
		synctest.Wait()
		if err := c.Fetch(t.Context(), object(1), make([]byte, len(data))); err != nil || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		for _, wait := range waits {
			if err := <-wait; !errors.Is(err, ErrNotYet) || time.Since(began) != notYetAfter {
				t.Fatalf("a value that never comes gives %v after %v", err, time.Since(began))
			}
		}
	})
}

func TestAValueMayWaitLongerWhileTheRelaySendsOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data := noise(1, 1000)
		complete := receiving(data)
		complete.add(0, len(data))
		c, began := relaying(t, receiving(data), complete), time.Now()
		wait := inBackground(func() error { return c.Fetch(t.Context(), object(0), make([]byte, len(data))) })
		for ; len(wait) == 0; synctest.Wait() {
			if err := c.Fetch(t.Context(), object(1), make([]byte, len(data))); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if err := <-wait; !errors.Is(err, ErrNotYet) || time.Since(began) != notYetMax {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
