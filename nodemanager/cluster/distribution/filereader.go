package distribution

import (
	"context"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

const (
	// sharedFileMin is the size of the smallest file that readers pass on. A smaller one takes less time than the
	// further connections would.
	sharedFileMin = 256 << 10
	// fileLinger is how long the bytes of a complete file stay in memory after another node has last asked for them.
	fileLinger = 3 * time.Second
)

// FileReader reads the programs and directories of jobs, and passes them on to other readers.
type FileReader struct {
	*kernel.Shared
	traffic *Traffic

	pulls map[transfer.Key]*filePull // the files that this node receives or still has in memory, by their stamped keys
}

// origin is a node that has files. It implements artifact.Peer.
type origin struct {
	reader  *FileReader
	node    id.Node
	address string
	client  *transfer.Client
}

// From returns the files of a node, which client reads from. Other nodes may read the buffer of a fetch after that has
// returned, so the caller must not change it. From and its result need no lock.
func (fr *FileReader) From(node id.Node, address string, client *transfer.Client) artifact.Peer {
	return origin{reader: fr, node: node, address: address, client: client}
}

// Size implements artifact.Peer.
func (o origin) Size(ctx context.Context, key transfer.Key) (int64, error) {
	return o.client.Size(ctx, key)
}

// Fetch implements artifact.Peer.
func (o origin) Fetch(ctx context.Context, key transfer.Key, to []byte) error {
	if len(to) < sharedFileMin {
		return o.client.Fetch(ctx, key, to)
	}
	return o.reader.fetch(ctx, o, key, to)
}

// fetch reads a file. If this node is already reading it, fetch waits for that. It runs without the lock.
func (fr *FileReader) fetch(ctx context.Context, o origin, key transfer.Key, to []byte) error {
	download := fr.traffic.newFileDownload(to)
	p := &filePull{
		node: fr.Shared, traffic: fr.traffic, origin: o, key: key, bytes: to, download: download,
		pull: transfer.NewPull(download), done: make(chan struct{}), relays: make(map[objectpull.Peer]*transfer.Client),
	}
	var first *filePull
	fr.Loop.Locked(func() {
		if first = fr.pulls[p.stamped()]; first == nil {
			fr.pulls[p.stamped()] = p
		}
	})
	if first == nil {
		p.run(ctx)
		fr.Loop.Locked(func() { fr.linger(p) })
		return p.err
	}
	select {
	case <-first.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if first.err != nil || len(first.bytes) != len(to) {
		return o.client.Fetch(ctx, key, to)
	}
	copy(to, first.bytes)
	return nil
}

// Open returns the bytes of a file for another reader. The caller must not hold the lock.
func (fr *FileReader) Open(key transfer.Key) (source transfer.Source, err error) {
	fr.Loop.Locked(func() {
		if p := fr.pulls[key]; p != nil {
			source = p.open()
		} else {
			err = transfer.ErrGone
		}
	})
	return source, err
}

// linger forgets a file whose pull is over, as soon as no other node has asked for it for fileLinger. The requests that
// are being answered keep its bytes.
func (fr *FileReader) linger(p *filePull) {
	left := fileLinger - time.Duration(fr.Loop.Now()-p.askedAt)
	if left > 0 && p.err == nil && !fr.Loop.Closing() {
		time.AfterFunc(left, func() { fr.Loop.Locked(func() { fr.linger(p) }) })
		return
	}
	delete(fr.pulls, p.stamped())
	p.disconnect()
}
