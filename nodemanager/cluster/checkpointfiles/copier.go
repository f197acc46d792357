package checkpointfiles

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// A copy is in memory until it is written. A server receives the copies of all actors, so it takes many short ones at a
// time. Further requests wait.
const (
	shortCopyBytes    = 4 << 20
	receivingShortMax = 32
	receivingLongMax  = 2
)

// Copier writes the files of large states, has other nodes copy them, and reads them for a restart.
//
// Invariants:
//   - A state that Copy has accepted is on this node's disk, and on those of a majority of the servers. If the servers
//     are not nodes, it is on the disk of another node instead, unless no other node is alive.
//   - Bytes are used only if they have the digest in the record.
//
// OnRequest needs the lock. All other methods run without it.
type Copier struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	queries   *kernel.QueryServer
	locations *remoteobjects.Locations
	disk      kernel.CheckpointDisk
	sweeper   *Sweeper
	others    *nodeLister
	sender    *sender
	fetcher   *fetcher

	receivingShort, receivingLong slots
}

// Copy implements kernel.CheckpointPort.
func (cp *Copier) Copy(ctx context.Context, aid id.Actor, oid id.Object, state *mobulav1.CheckpointState) error {
	if err := cp.recorder.Flush(ctx); err != nil { // A node deletes the files of an actor that has no record.
		return err
	}
	f := file{aid, state.GetVersion()}
	digest, err := cp.writeObject(ctx, f, oid)
	if err != nil {
		return err
	}
	request := f.request(state.GetSize(), digest, cp.Config.NetworkAddress)
	places, err := cp.sender.secure(ctx, aid[:], request, func(nodes []*mobulav1.NodeRecord) ([][]byte, error) {
		return cp.sender.askInTurn(ctx, nodes, request)
	})
	if err != nil {
		return errors.Join(err, cp.disk.Remove(f.name()))
	}
	state.Digest, state.Places = digest, append([][]byte{cp.ID[:]}, places...)
	return nil
}

// writeObject writes the bytes of a stored value to a file, and returns their digest.
func (cp *Copier) writeObject(ctx context.Context, f file, oid id.Object) ([]byte, error) {
	src, err := cp.locations.AwaitSource(ctx, transfer.Key{Kind: transfer.KindObject, ID: oid})
	if err != nil {
		return nil, fmt.Errorf("read object %v: %w", oid, err)
	}
	defer src.Close()
	hash := sha256.New()
	if err := cp.write(f, io.TeeReader(contentOf(src), hash)); err != nil {
		return nil, err
	}
	return hash.Sum(nil), nil
}

func (cp *Copier) write(f file, content io.Reader) error {
	if err := cp.disk.Write(f.name(), content); err != nil {
		return fmt.Errorf("node %v cannot write a checkpoint: %w", cp.ID, err)
	}
	cp.Loop.Locked(func() { cp.sweeper.onWritten(f.actor) })
	return nil
}

// OnRequest copies a file from the peer of a session, and then sends the reply.
func (cp *Copier) OnRequest(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	answerCopy(cp.queries, s, q, r, func(ctx context.Context, from id.Node) error {
		return cp.receive(ctx, from, q.GetPeer().GetCopyCheckpoint())
	})
}

// receive copies a file, unless this node has an undamaged copy.
func (cp *Copier) receive(ctx context.Context, from id.Node, m *mobulav1.CopyCheckpoint) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil || m.GetSize() == 0 || m.GetSize() > kernel.CheckpointBytesMax {
		return fmt.Errorf("a copy needs an actor's id and a size from 1 to %d bytes", kernel.CheckpointBytesMax)
	}
	receiving := cp.receivingLong
	if m.GetSize() <= shortCopyBytes {
		receiving = cp.receivingShort
	}
	if receiving.take(ctx) != nil {
		return fmt.Errorf("node %v is busy with other checkpoints", cp.ID)
	}
	defer receiving.release()
	f := file{aid, m.GetVersion()}
	if cp.has(f, m.GetDigest()) {
		return nil
	}
	data, err := cp.fetcher.from(ctx, from, m.GetAddress(), f.wanted(m.GetSize(), m.GetDigest()))
	if err != nil {
		return err
	}
	return cp.write(f, bytes.NewReader(data))
}

func (cp *Copier) has(f file, digest []byte) bool {
	src, err := cp.disk.Open(f.name())
	if err != nil {
		return false
	}
	defer src.Close()
	return verify(contentOf(src), digest) == nil
}

// Open returns the file for which another node asks.
func (cp *Copier) Open(key transfer.Key) (transfer.Source, error) {
	names, err := cp.disk.List()
	actor := hex.EncodeToString(key.ID[:len(id.Actor{})])
	for _, name := range names {
		if !strings.HasPrefix(name, actor) {
			continue
		}
		if f, ok := parseName(name); ok && f.key() == key {
			return cp.disk.Open(name)
		}
	}
	return transfer.Source{}, cmp.Or(err, transfer.ErrGone)
}

// Load implements kernel.CheckpointPort.
func (cp *Copier) Load(ctx context.Context, aid id.Actor, oid id.Object, state *mobulav1.CheckpointState) error {
	ctx, cancel := context.WithTimeout(ctx, cp.Limits.Transfer)
	defer cancel()
	f := file{aid, state.GetVersion()}
	data, err := cp.readOwn(f, state.GetDigest())
	if err != nil {
		if data, err = cp.readElsewhere(ctx, f, state); err != nil {
			return err
		}
	}
	for pair := range slices.Chunk(state.GetAliases(), 2*id.TaskSize) {
		data = bytes.ReplaceAll(data, pair[:len(pair)/2], pair[len(pair)/2:])
	}
	return cp.locations.StoreBytes(ctx, oid, data, objectstore.Meta{Name: "the checkpoint of an actor"})
}

// readOwn reads a file of this node. The record need not name this node, which may have got the file after the commit.
func (cp *Copier) readOwn(f file, digest []byte) ([]byte, error) {
	src, err := cp.disk.Open(f.name())
	if err != nil {
		return nil, err
	}
	defer src.Close()
	data := make([]byte, min(src.Size, kernel.CheckpointBytesMax))
	if _, err := io.ReadFull(contentOf(src), data); err != nil {
		return nil, err
	}
	return data, verify(bytes.NewReader(data), digest)
}

// readElsewhere reads a file from a server, or from one of the places in its record.
func (cp *Copier) readElsewhere(ctx context.Context, f file, state *mobulav1.CheckpointState) ([]byte, error) {
	others, err := cp.others.list(ctx, f.actor[:])
	if err != nil {
		return nil, err
	}
	data, err := cp.fetcher.fromAny(ctx, others.serversAnd(state.GetPlaces()),
		f.wanted(state.GetSize(), state.GetDigest()))
	if errors.Is(err, kernel.ErrNoCopy) {
		err = fmt.Errorf("%w of the file %s, which was written to the nodes %x", err, f.path(), state.GetPlaces())
	}
	return data, err
}
