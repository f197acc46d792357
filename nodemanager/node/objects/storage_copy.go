package objects

import (
	"context"
	"errors"
	"fmt"
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// blockCopyBytesMax is how much one query may copy. It leaves room for the rest of a frame.
const blockCopyBytesMax = 512 << 10

// BlockCopy returns the function that answers Query.copy_block without the lock. A session may read the segments that
// the store has shared with it. It may write those that the node has created for it, until it has named them in a
// value.
func BlockCopy(
	store *objectstore.Store, s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply,
) func(context.Context) error {
	b, data := q.GetCopyBlock(), q.GetBlockData()
	var f *os.File
	if len(data) > 0 {
		f = nodeSegmentsOf(s).segments[b.GetSegment()].File()
	} else if d := store.SharedWith(objectstore.Session(s.ID), b.GetSegment()); d != nil {
		f = FileOf(d)
	}
	return func(context.Context) error {
		var err error
		if r.BlockData, err = copyBlock(f, b, data); err != nil {
			r.Error = &mobulav1.ErrorValue{
				Kind:      mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE,
				Message:   fmt.Sprintf("segment %d: %v", b.GetSegment(), err),
				Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			}
		}
		return nil
	}
}

// copyBlock writes data to a block, or reads the block if there is no data. It fails if the store has closed the file
// meanwhile.
func copyBlock(f *os.File, b *mobulav1.Block, data []byte) ([]byte, error) {
	if f == nil {
		return nil, errors.New("this session may not use it")
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	offset, size, length := b.GetOffset(), b.GetSize(), uint64(info.Size())
	if size > blockCopyBytesMax || offset > length || size > length-offset ||
		len(data) > 0 && uint64(len(data)) != size {
		return nil, fmt.Errorf("a block of %d bytes at %d cannot be copied", size, offset)
	}
	if len(data) > 0 {
		_, err = f.WriteAt(data, int64(offset))
		return nil, err
	}
	data = make([]byte, size)
	_, err = f.ReadAt(data, int64(offset))
	return data, err
}
