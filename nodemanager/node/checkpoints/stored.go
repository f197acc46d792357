package checkpoints

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// chunkBytes is how much of a large state is read at a time.
const chunkBytes = 64 << 10

// storedStates reads large states from the object store. Only unpin needs the lock. A state that cannot be read counts
// as different from all others.
type storedStates struct {
	store   *objectstore.Store
	session objectstore.Session
	readers []*io.SectionReader
}

// pinStored keeps states in their place until unpin. It returns nil if the store lacks one of them.
func pinStored(sh *kernel.Shared, j *kernel.Job, states ...*ownership.Object) *storedStates {
	ss := &storedStates{store: sh.Store, session: objectstore.Session(sh.Loop.InternalSession(j).ID)}
	if ss.store.Open(ss.session, j.ID) != nil {
		return nil
	}
	for _, o := range states {
		p, err := ss.store.Pin(ss.session, o.ID)
		if err != nil {
			ss.unpin()
			return nil
		}
		ss.readers = append(ss.readers,
			io.NewSectionReader(objects.FileOf(p.Descriptor), int64(p.Block.Offset), int64(p.Block.Size)))
	}
	return ss
}

func (ss *storedStates) unpin() { ss.store.SessionGone(ss.session) }

// areEqual reports whether the two states have the same bytes.
func (ss *storedStates) areEqual(ctx context.Context) bool {
	first, second := ss.readers[0], ss.readers[1]
	a, b := make([]byte, chunkBytes), make([]byte, chunkBytes)
	for left := first.Size(); left > 0; left -= chunkBytes {
		n := min(left, chunkBytes)
		_, errA := io.ReadFull(first, a[:n])
		_, errB := io.ReadFull(second, b[:n])
		if errA != nil || errB != nil || ctx.Err() != nil || !bytes.Equal(a[:n], b[:n]) {
			return false
		}
	}
	return first.Size() == second.Size()
}

// hasDigest reports whether the only state has a SHA-256.
func (ss *storedStates) hasDigest(digest []byte) bool {
	hash := sha256.New()
	_, err := io.CopyBuffer(hash, ss.readers[0], make([]byte, chunkBytes))
	return err == nil && bytes.Equal(hash.Sum(nil), digest)
}
