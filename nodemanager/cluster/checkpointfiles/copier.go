package checkpointfiles

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

const (
	// receivingMax is how many copies a node receives at a time. Each of them is in memory until it is written.
	receivingMax = 2
	// silenceMax is how long a node may take to answer before the next node is asked for a copy.
	silenceMax = time.Second
)

// Copier writes the files of large states, has another node copy them, and reads them for a restart.
//
// Invariants:
//   - A state that Copy has accepted is on this node's disk, and on that of another node unless no other node is alive.
//   - Bytes are used only if they have the digest in the record.
//
// OnRequest needs the lock. All other methods run without it.
type Copier struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	queries   *kernel.QueryServer
	peers     *peers.Links
	locations *remoteobjects.Locations
	disk      kernel.CheckpointDisk
	sweeper   *Sweeper

	receiving chan struct{} // has one element for each copy that is being received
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
	m := &mobulav1.CopyCheckpoint{
		ActorId: aid[:], Version: f.version, Size: state.GetSize(), Digest: digest, Address: cp.Config.NetworkAddress,
	}
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		other, err := cp.copyElsewhere(ctx, m)
		if err == nil {
			if state.Digest, state.Places = digest, [][]byte{cp.ID[:]}; other != nil {
				state.Places = append(state.Places, other)
			}
			return nil
		}
		if !retry.Wait(ctx) {
			return errors.Join(err, cp.disk.Remove(f.name()))
		}
	}
}

// writeObject writes the bytes of a stored value to a file, and returns their digest.
func (cp *Copier) writeObject(ctx context.Context, f file, oid id.Object) ([]byte, error) {
	src, err := cp.locations.AwaitSource(ctx, transfer.Key{Kind: transfer.KindObject, ID: oid})
	if err != nil {
		return nil, fmt.Errorf("read object %v: %w", oid, err)
	}
	defer src.Close()
	hash := sha256.New()
	if err := cp.write(f, io.TeeReader(io.NewSectionReader(src.File, src.Offset, src.Size), hash)); err != nil {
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

// otherNodes returns the records of the other nodes that are not dead. The order differs between actors, and is the
// same for each checkpoint of one actor.
func (cp *Copier) otherNodes(ctx context.Context, actor []byte) (nodes []*mobulav1.NodeRecord, err error) {
	if cp.Config.Network == nil {
		return nil, nil
	}
	err = cp.recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}, nil,
		func(records []*mobulav1.Record) {
			for _, r := range records {
				if n := r.GetNode(); n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD &&
					!bytes.Equal(n.GetRef().GetNodeId(), cp.ID[:]) {
					nodes = append(nodes, n)
				}
			}
		})
	rank := func(n *mobulav1.NodeRecord) []byte {
		sum := sha256.Sum256(slices.Concat(actor, n.GetRef().GetNodeId()))
		return sum[:]
	}
	slices.SortFunc(nodes, func(a, b *mobulav1.NodeRecord) int { return bytes.Compare(rank(a), rank(b)) })
	return nodes, err
}

// copyElsewhere asks the other nodes in turn to copy a file, and returns the id of the first that has done so. It
// returns nil without an error if there is no other node that will stay.
func (cp *Copier) copyElsewhere(ctx context.Context, m *mobulav1.CopyCheckpoint) (place []byte, err error) {
	nodes, err := cp.otherNodes(ctx, m.GetActorId())
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE {
			continue
		}
		if err = cp.ask(ctx, n, m); err == nil {
			return n.GetRef().GetNodeId(), nil
		}
	}
	return nil, err
}

// ask asks one node to copy a file. A silent node is passed over quickly, although a copy may take long.
func (cp *Copier) ask(ctx context.Context, n *mobulav1.NodeRecord, m *mobulav1.CopyCheckpoint) error {
	opening, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	node, address := id.Node(n.GetRef().GetNodeId()), n.GetAddress()
	l, err := cp.peers.LinkForCalls(opening, cp.peers.NodeLinks(), node, &address)
	if err != nil || !cp.peers.Answers(l, silenceMax) {
		return fmt.Errorf("node %v does not answer", node)
	}
	ctx, cancel = context.WithTimeout(ctx, cp.Limits.Answer)
	defer cancel()
	r, err := cp.peers.Ask(ctx, l,
		kernel.PeerQuery(&mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_CopyCheckpoint{CopyCheckpoint: m}}))
	if e := r.GetError(); e != nil {
		err = errors.New(e.GetMessage())
	}
	return err
}

// OnRequest copies a file from the peer of a session, and then sends the reply.
func (cp *Copier) OnRequest(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	m, from := q.GetPeer().GetCopyCheckpoint(), s.Link.Node
	cp.queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		if err := cp.receive(ctx, from, m); err != nil {
			r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: err.Error()}
		}
		return nil
	})
}

func (cp *Copier) receive(ctx context.Context, from id.Node, m *mobulav1.CopyCheckpoint) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil || m.GetSize() == 0 || m.GetSize() > kernel.CheckpointBytesMax {
		return fmt.Errorf("a copy needs an actor's id and a size from 1 to %d bytes", kernel.CheckpointBytesMax)
	}
	select {
	case cp.receiving <- struct{}{}:
		defer func() { <-cp.receiving }()
	case <-ctx.Done():
		return fmt.Errorf("node %v is busy with other checkpoints", cp.ID)
	}
	f, data := file{aid, m.GetVersion()}, make([]byte, m.GetSize())
	if err := cp.fetch(ctx, from, m.GetAddress(), f, data, m.GetDigest()); err != nil {
		return err
	}
	return cp.write(f, bytes.NewReader(data))
}

// fetch reads a file of another node into data.
func (cp *Copier) fetch(ctx context.Context, node id.Node, address string, f file, data, digest []byte) error {
	var client *transfer.Client
	cp.Loop.Locked(func() { client = cp.peers.BulkClient(node, address) })
	if err := client.Fetch(ctx, f.key(), data); err != nil {
		return fmt.Errorf("read %s from node %v: %w", f.name(), node, err)
	}
	return verify(f, node, data, digest)
}

// errDamaged means that a file does not have the bytes that were written.
var errDamaged = errors.New("it does not match its digest")

func verify(f file, node id.Node, data, digest []byte) error {
	if sum := sha256.Sum256(data); !bytes.Equal(sum[:], digest) {
		return fmt.Errorf("read %s from node %v: %w", f.name(), node, errDamaged)
	}
	return nil
}

// Open returns the file for which another node asks.
func (cp *Copier) Open(key transfer.Key) (transfer.Source, error) {
	names, err := cp.disk.List()
	for _, name := range names {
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
	f, data := file{aid, state.GetVersion()}, make([]byte, min(state.GetSize(), kernel.CheckpointBytesMax))
	if cp.readOwn(f, data, state.GetDigest()) != nil {
		if err := cp.readElsewhere(ctx, f, data, state); err != nil {
			return err
		}
	}
	for pair := range slices.Chunk(state.GetAliases(), 2*id.TaskSize) {
		data = bytes.ReplaceAll(data, pair[:len(pair)/2], pair[len(pair)/2:])
	}
	return cp.locations.StoreBytes(ctx, oid, data, objectstore.Meta{Name: "the checkpoint of an actor"})
}

// readOwn reads a file of this node into data. The record need not name this node, whose directory may have got the
// file together with a backup.
func (cp *Copier) readOwn(f file, data, digest []byte) error {
	src, err := cp.disk.Open(f.name())
	if err != nil {
		return err
	}
	defer src.Close()
	if _, err := io.ReadFull(io.NewSectionReader(src.File, src.Offset, src.Size), data); err != nil {
		return err
	}
	return verify(f, cp.ID, data, digest)
}

// readElsewhere reads a file from one of its places into data.
func (cp *Copier) readElsewhere(ctx context.Context, f file, data []byte, state *mobulav1.CheckpointState) error {
	nodes, err := cp.otherNodes(ctx, f.actor[:])
	if err != nil {
		return err
	}
	failure := fmt.Errorf("%w of the file %s/%s, which was written to the nodes %x", kernel.ErrNoCopy,
		actorfiles.Checkpoints, f.name(), state.GetPlaces())
	for _, n := range nodes {
		node := n.GetRef().GetNodeId()
		if !slices.ContainsFunc(state.GetPlaces(), func(place []byte) bool { return bytes.Equal(place, node) }) {
			continue
		}
		switch err := cp.fetch(ctx, id.Node(node), n.GetAddress(), f, data, state.GetDigest()); {
		case err == nil:
			return nil
		case !errors.Is(err, transfer.ErrGone) && !errors.Is(err, transfer.ErrSize) && !errors.Is(err, errDamaged):
			failure = err // That node may still have the file.
		}
	}
	return failure
}
