package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// retryFirst and retryMax are the shortest and the longest pause before a call is repeated.
const retryFirst, retryMax = 20 * time.Millisecond, time.Second

var (
	errNotFound = errors.New("there is no such submission")
	errExists   = errors.New("the submission id is in use")
	// errUnreadable says that a record is corrupt or has a newer format.
	errUnreadable = errors.New("the submission cannot be read")
)

// store keeps the records of submissions as keys of the control plane. Its methods may be called from any goroutine.
type store struct {
	keys, origin *keystore.Store
	marked       atomic.Bool // the key originKey is known to exist
}

// originKey is written once, before the first movable record. A restored backup lacks it, so older records belong to
// another cluster.
const originKey = "origin"

func newStore(control mobulav1.ControlPlaneServiceClient) *store {
	return &store{
		keys: keystore.New(control, keyspace.Submissions), origin: keystore.New(control, keyspace.SubmissionOrigin),
	}
}

func decode(key *mobulav1.KeyRecord) (submission.Stored, error) {
	record, err := submission.Decode(key.GetValue())
	if err != nil {
		return submission.Stored{}, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return submission.Stored{Record: record, Revision: key.GetVersion(), Bytes: len(key.GetValue())}, nil
}

// get returns the record with an id, or errNotFound.
func (s *store) get(ctx context.Context, id string) (submission.Stored, error) {
	key, err := s.keys.Get(ctx, id)
	switch {
	case err != nil:
		return submission.Stored{}, fmt.Errorf("read the submission: %w", err)
	case key == nil:
		return submission.Stored{}, errNotFound
	}
	return decode(key)
}

// list returns all records that this version can read.
func (s *store) list(ctx context.Context) ([]submission.Stored, error) {
	var all []submission.Stored
	keys, err := s.keys.List(ctx)
	for _, key := range keys {
		if stored, err := decode(key); err == nil {
			all = append(all, stored)
		}
	}
	return all, err
}

// revisions returns the revision of each record, by id.
func (s *store) revisions(ctx context.Context) (map[string]uint64, error) {
	all := make(map[string]uint64)
	keys, err := s.keys.Versions(ctx, "")
	for _, key := range keys {
		all[key.GetKey()] = key.GetVersion()
	}
	return all, err
}

// isRestored reports whether a movable record comes from the backup of another cluster, which may still run the
// submission.
func (s *store) isRestored(ctx context.Context, stored submission.Stored) (bool, error) {
	origin, err := s.origin.Get(ctx, originKey)
	return origin == nil || origin.GetVersion() > stored.Revision, err
}

// create writes a new record, or returns errExists. After another error, the record may have been written.
func (s *store) create(ctx context.Context, record submission.Record) error {
	if record.Movable() && !s.marked.Load() {
		if _, err := s.origin.Put(ctx, originKey, nil, keystore.Absent); err != nil {
			return err
		}
		s.marked.Store(true)
	}
	written, err := s.put(ctx, record, keystore.Absent)
	if err == nil && !written {
		return errExists
	}
	return err
}

// update applies an event to the stored state of a submission, and returns the result. It returns errNotFound if the
// submission was deleted, even if another one has its id now. It repeats only after another writer has changed the
// record, and a record has few changes.
func (s *store) update(ctx context.Context, of submission.Record, event submission.Event) (submission.Record, error) {
	for {
		stored, err := s.get(ctx, of.ID())
		if err != nil {
			return of, err
		}
		if stored.UID != of.UID {
			return of, errNotFound
		}
		next, changed := stored.Apply(event)
		if !changed {
			return next, nil
		}
		if written, err := s.put(ctx, next, stored.Revision); written || err != nil {
			return next, err
		}
	}
}

// put writes a record if the stored one has a revision, and reports whether it had.
func (s *store) put(ctx context.Context, record submission.Record, revision uint64) (written bool, err error) {
	value, err := record.Encode()
	if err != nil {
		return false, err
	}
	return s.keys.Put(ctx, record.ID(), value, revision)
}

// deletesMax is how many records one batch deletes.
const deletesMax = 1000

// delete deletes final records. Such a record never changes, so if its revision differs, it has been deleted already.
func (s *store) delete(ctx context.Context, records ...submission.Stored) error {
	for chunk := range slices.Chunk(records, deletesMax) {
		var commands []*mobulav1.Command
		for _, r := range chunk {
			commands = append(commands, &mobulav1.Command{
				Kind: &mobulav1.Command_DeleteKey{
					DeleteKey: &mobulav1.DeleteKey{Namespace: keyspace.Submissions, Key: r.ID(), Version: r.Revision},
				},
			})
		}
		if _, err := s.keys.Apply(ctx, commands...); err != nil {
			return err
		}
	}
	return nil
}
