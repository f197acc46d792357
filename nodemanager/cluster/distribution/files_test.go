package distribution_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// key names the snapshot that the head has.
var key = transfer.Key{Kind: transfer.KindSnapshot}

// files is a cluster whose head has a large snapshot.
type files struct {
	*nodetest.ValueCluster
	t       *testing.T
	archive []byte
}

func openFiles(t *testing.T, members int) *files {
	t.Helper()
	c := &files{ValueCluster: nodetest.OpenValueCluster(t, members, 1<<20), t: t}
	dir, err := c.Head.N.All.Kernel.Artifacts.SnapshotPath("00000000000000000000000000000000")
	if err := errors.Join(
		err,
		os.MkdirAll(dir, 0o700),
		os.WriteFile(filepath.Join(dir, "a"), c.Data, 0o600),
	); err != nil {
		t.Fatal(err)
	}
	source, err := c.Head.N.All.Kernel.Artifacts.OpenSnapshot(key)
	if err == nil {
		c.archive, err = io.ReadAll(io.NewSectionReader(source.File, 0, source.Size))
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// fetch reads a file of the head on a member, and checks its bytes.
func (c *files) fetch(member int, key transfer.Key) error {
	n, got := c.Members[member].N, make([]byte, len(c.archive))
	client := n.TransferClient(c.Head.N.ID, "")
	defer client.Close() //nolint:errcheck // it never fails
	err := n.All.Distribution.Reader.From(c.Head.N.ID, "", client).Fetch(c.t.Context(), key, got)
	if err == nil && !bytes.Equal(got, c.archive) {
		c.t.Errorf("member %d has got other bytes", member)
	}
	return err
}

func (c *files) mustFetch(member int) {
	if err := c.fetch(member, key); err != nil {
		c.t.Errorf("member %d: %v", member, err)
	}
}

func TestTheReadersOfAFilePassItOnWhileItArrives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openFiles(t, 5)
		resume := c.Delay(c.Head)
		var readers sync.WaitGroup
		for i := range c.Members {
			if i > 0 { // It fails if it is sent to the head.
				c.BreakPath(c.Members[i], c.Head)
			}
			readers.Go(func() { c.mustFetch(i) })
			synctest.Wait()
		}
		resume()
		readers.Wait()
		c.End()
	})
}

func TestAReaderContinuesFromTheOriginIfItsRelayFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openFiles(t, 2)
		c.mustFetch(0)
		resume := c.Delay(c.Members[0])
		var reader sync.WaitGroup
		reader.Go(func() { c.mustFetch(1) })
		synctest.Wait()
		c.BreakPath(c.Members[1], c.Members[0])
		resume()
		reader.Wait()
		c.End()
	})
}

func TestAFileIsKeptOnlyBriefly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openFiles(t, 3)
		c.mustFetch(0)
		c.BreakPath(c.Members[1], c.Head)
		c.mustFetch(1)
		time.Sleep(10 * time.Second)
		c.BreakPath(c.Members[2], c.Head)
		if err := c.fetch(2, key); !errors.Is(err, transfer.ErrDisconnected) {
			t.Errorf("a reader that cannot reach the origin gets the error %v", err)
		}
		c.End()
	})
}

func TestTwoFetchesOnOneNodeReadAFileOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openFiles(t, 1)
		resume := c.Delay(c.Head)
		var readers sync.WaitGroup
		for range 2 {
			readers.Go(func() { c.mustFetch(0) })
			synctest.Wait()
		}
		resume()
		if readers.Wait(); c.Network.Fetches.Load() != 1 {
			t.Errorf("the node has opened %d connections for bytes", c.Network.Fetches.Load())
		}
		c.End()
	})
}

func TestAFileIsReadFromAnOriginThatNamesNoSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openFiles(t, 1)
		c.Unanswered = kernel.ProtocolFiles
		began := time.Now()
		if c.mustFetch(0); time.Since(began) != 5*time.Second {
			t.Errorf("the reader has taken %v", time.Since(began))
		}
		c.End()
	})
}

func TestAllReadersFailIfTheOriginLacksAFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openFiles(t, 4)
		var readers sync.WaitGroup
		for i := range c.Members {
			readers.Go(func() {
				if err := c.fetch(i, transfer.Key{Kind: key.Kind, ID: [20]byte{1}}); !errors.Is(err, transfer.ErrGone) {
					t.Errorf("member %d: %v", i, err)
				}
			})
		}
		readers.Wait()
		c.End()
	})
}
