package checkpointfiles

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// errDamaged means that a file does not have the bytes that were written.
var errDamaged = errors.New("it does not match its digest")

// verify returns an error unless some content has a digest.
func verify(content io.Reader, digest []byte) error {
	hash := sha256.New()
	if _, err := io.Copy(hash, content); err != nil {
		return err
	}
	if !bytes.Equal(hash.Sum(nil), digest) {
		return errDamaged
	}
	return nil
}

// contentOf returns a reader of all bytes of a source.
func contentOf(src transfer.Source) io.Reader {
	return io.NewSectionReader(src.File, src.Offset, src.Size)
}

// wantedFile describes a file that other nodes may have.
type wantedFile struct {
	path   string // in a node's directory
	key    transfer.Key
	size   int64 // 0 for a program, whose size is not recorded
	digest []byte
}

// fetcher reads the files of other nodes into memory, and checks their digests. It has no state, and runs without the
// lock.
type fetcher struct {
	*kernel.Shared
	peers *peers.Links
}

func (ft *fetcher) client(node id.Node, address string) (c *transfer.Client) {
	ft.Loop.Locked(func() { c = ft.peers.BulkClient(node, address) })
	return c
}

// from reads a file from one node.
func (ft *fetcher) from(ctx context.Context, node id.Node, address string, f wantedFile) ([]byte, error) {
	data, err := download(ctx, ft.client(node, address), f)
	if err != nil {
		return nil, fmt.Errorf("read %s from node %v: %w", f.path, node, err)
	}
	return data, nil
}

func download(ctx context.Context, client *transfer.Client, f wantedFile) (data []byte, err error) {
	if f.size == 0 {
		if f.size, err = client.Size(ctx, f.key); err != nil {
			return nil, err
		}
	}
	if f.size < 0 || f.size > programBytesMax {
		return nil, transfer.ErrSize
	}
	data = make([]byte, f.size)
	if err := client.Fetch(ctx, f.key, data); err != nil {
		return nil, err
	}
	return data, verify(bytes.NewReader(data), f.digest)
}

// fromAny reads a file from the first of some nodes that says that it has the file, so that a silent node delays
// nothing. The error is kernel.ErrNoCopy if it is certain that none of them has the file.
func (ft *fetcher) fromAny(ctx context.Context, nodes []*mobulav1.NodeRecord, f wantedFile) ([]byte, error) {
	type answer struct {
		node    id.Node
		address string
		err     error
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(nodes))
	for _, n := range nodes {
		a := answer{node: id.Node(n.GetRef().GetNodeId()), address: n.GetAddress()}
		if len(nodes) == 1 {
			answers <- a
			break
		}
		asking.Go(func() {
			if _, err := ft.client(a.node, a.address).Size(ctx, f.key); err != nil {
				a.err = fmt.Errorf("look for %s on node %v: %w", f.path, a.node, err)
			}
			answers <- a
		})
	}
	failure := kernel.ErrNoCopy
	for range nodes {
		var data []byte
		a := <-answers
		if a.err == nil {
			data, a.err = ft.from(ctx, a.node, a.address, f)
		}
		switch err := a.err; {
		case err == nil:
			return data, nil
		case !errors.Is(err, transfer.ErrGone) && !errors.Is(err, transfer.ErrSize) && !errors.Is(err, errDamaged):
			failure = err // That node may still have the file.
		}
	}
	return nil, failure
}
