package memconn_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/memconn"
)

func TestAWriterWaitsForRoomAndItsBytesArriveBeforeTheEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := memconn.Pair()
		want := []byte(rand.Text())
		want = bytes.Repeat(want, 3*memconn.BufferBytes/len(want))
		written := make(chan error, 1)
		go func() {
			_, err := a.Write(want)
			written <- errors.Join(err, a.Close())
		}()
		if synctest.Wait(); len(written) > 0 {
			t.Fatal("the writer has not waited")
		}
		if got, err := io.ReadAll(b); errors.Join(err, <-written) != nil || !bytes.Equal(got, want) {
			t.Errorf("%d of %d bytes arrived: %v", len(got), len(want), err)
		}
		if _, err := b.Write(want); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("a write to a closed end returned %v", err)
		}
	})
}

func TestAReadEndsAtItsDeadlineInVirtualTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, _ := memconn.Pair()
		deadline := time.Now().Add(time.Hour)
		if err := a.SetReadDeadline(deadline); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Equal(deadline) {
			t.Errorf("the read returned %v, %v before its deadline", err, time.Until(deadline))
		}
	})
}
