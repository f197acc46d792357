package checkpointfiles

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

const (
	// programBytesMax is the size of the largest program that a node fetches.
	programBytesMax = 2 << 30
	// programTimeout limits the download of a program. It outlasts the request, whose repetition then finds the copy.
	programTimeout = 10 * time.Minute
	// copiedFor is how long the servers are not asked for a program again, so that many actors share one request. It is
	// shorter than the ten seconds for which a server keeps a program that no spec names.
	copiedFor = 5 * time.Second
)

// Programs has the servers copy the Go programs of restorable actors, and receives such copies on a server.
//
// OnRequest needs the lock. All other methods run without it.
type Programs struct {
	*kernel.Shared
	queries   *kernel.QueryServer
	artifacts *artifact.Cache
	sender    *sender
	fetcher   *fetcher
	repairer  *Repairer

	receiving slots
	sending   slots                // guards copied
	copied    map[string]time.Time // by digest: when the request began that has last succeeded
}

func programKey(digest []byte) transfer.Key {
	key := transfer.Key{Kind: transfer.KindProgram}
	copy(key.ID[:], digest)
	return key
}

func wantedProgram(digest []byte) wantedFile {
	return wantedFile{path: actorfiles.ProgramPath(digest), key: programKey(digest), digest: digest}
}

func programRequest(digest []byte, address string) *mobulav1.PeerRequest {
	return &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_CopyProgram{
		CopyProgram: &mobulav1.CopyProgram{Digest: digest, Address: address},
	}}
}

// Copy returns nil once a majority of the servers has a program that this node keeps, or if the servers are not nodes.
func (pg *Programs) Copy(ctx context.Context, digest []byte) error {
	if err := pg.sending.take(ctx); err != nil {
		return err
	}
	defer pg.sending.release()
	maps.DeleteFunc(pg.copied, func(_ string, at time.Time) bool { return time.Since(at) > copiedFor })
	if _, ok := pg.copied[string(digest)]; ok {
		return nil
	}
	defer pg.Loop.Locked(func() { pg.repairer.recheckProgram(digest) })
	began := time.Now()
	_, err := pg.sender.secure(ctx, digest, programRequest(digest, pg.Config.NetworkAddress),
		func([]*mobulav1.NodeRecord) ([][]byte, error) { return nil, nil })
	if err == nil {
		pg.copied[string(digest)] = began
	}
	return err
}

// OnRequest copies a program from the peer of a session, and then sends the reply.
func (pg *Programs) OnRequest(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	answerCopy(pg.queries, s, q, r, func(ctx context.Context, from id.Node) error {
		return pg.receive(ctx, from, q.GetPeer().GetCopyProgram())
	})
}

func (pg *Programs) receive(ctx context.Context, from id.Node, m *mobulav1.CopyProgram) error {
	digest := m.GetDigest()
	switch {
	case len(digest) != sha256.Size:
		return fmt.Errorf("the digest of a program has %d bytes", sha256.Size)
	case pg.artifacts.RenewKeptProgram(digest):
		return nil
	case pg.receiving.take(ctx) != nil:
		return fmt.Errorf("node %v is still receiving a program", pg.ID)
	}
	defer pg.receiving.release()
	if pg.artifacts.RenewKeptProgram(digest) {
		return nil
	}
	ctx, cancel := context.WithTimeout(pg.Ctx, programTimeout)
	defer cancel()
	data, err := pg.fetcher.from(ctx, from, m.GetAddress(), wantedProgram(digest))
	if err != nil {
		return err
	}
	if err := pg.artifacts.KeepProgram(digest, bytes.NewReader(data)); err != nil {
		return fmt.Errorf("node %v cannot write a program: %w", pg.ID, err)
	}
	pg.repairer.Wake()
	return nil
}

// Open returns the program for which another node asks.
func (pg *Programs) Open(key transfer.Key) (transfer.Source, error) {
	digests, err := pg.artifacts.KeptPrograms()
	for _, digest := range digests {
		if programKey(digest) == key {
			return openProgram(pg.artifacts, digest)
		}
	}
	return transfer.Source{}, cmp.Or(err, transfer.ErrGone)
}

// openProgram returns a program that this node keeps. The caller closes the source.
func openProgram(artifacts *artifact.Cache, digest []byte) (transfer.Source, error) {
	f, err := artifacts.OpenKeptProgram(digest)
	if f == nil {
		return transfer.Source{}, cmp.Or(err, transfer.ErrGone)
	}
	return sourceOf(f)
}
