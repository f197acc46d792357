package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/keyspace"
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
	control  mobulav1.ControlPlaneServiceClient
	clientID []byte

	mu       sync.Mutex // guards the fields below
	sequence uint64     // of the last command
	open     []uint64   // the first sequence number of each batch that may still be repeated, ascending
}

func newStore(control mobulav1.ControlPlaneServiceClient) *store {
	s := &store{control: control, clientID: make([]byte, 16)}
	_, _ = rand.Read(s.clientID) // never fails: crypto/rand ends the process instead
	return s
}

func keyOf(id string) *mobulav1.RecordKey {
	return &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.Submissions, Name: id}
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
	answer, err := s.control.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{keyOf(id)}})
	switch {
	case err != nil:
		return submission.Stored{}, fmt.Errorf("read the submission: %w", err)
	case len(answer.GetRecords()) == 0 || answer.GetRecords()[0].GetKey() == nil:
		return submission.Stored{}, errNotFound
	}
	return decode(answer.GetRecords()[0].GetKey())
}

// list returns all records that this version can read.
func (s *store) list(ctx context.Context) ([]submission.Stored, error) {
	var all []submission.Stored
	err := eachRecord(ctx, s.control, &mobulav1.ListRecordsRequest{Prefix: keyOf("")}, func(r *mobulav1.Record) {
		if stored, err := decode(r.GetKey()); err == nil {
			all = append(all, stored)
		}
	})
	return all, err
}

// revisions returns the revision of each record, by id.
func (s *store) revisions(ctx context.Context) (map[string]uint64, error) {
	all := make(map[string]uint64)
	err := eachRecord(ctx, s.control, &mobulav1.ListRecordsRequest{Prefix: keyOf(""), KeysOnly: true}, func(r *mobulav1.Record) {
		all[r.GetKey().GetKey()] = r.GetKey().GetVersion()
	})
	return all, err
}

// eachRecord calls use for the records on all pages of a listing.
func eachRecord(ctx context.Context, control mobulav1.ControlPlaneServiceClient, q *mobulav1.ListRecordsRequest, use func(*mobulav1.Record)) error {
	for {
		page, err := control.ListRecords(ctx, q)
		if err != nil {
			return fmt.Errorf("list records: %w", err)
		}
		for _, r := range page.GetRecords() {
			use(r)
		}
		if q.PageToken = page.GetNextPageToken(); len(q.PageToken) == 0 {
			return nil
		}
	}
}

// create writes a new record, or returns errExists. After another error, the record may have been written.
func (s *store) create(ctx context.Context, record submission.Record) error {
	written, err := s.put(ctx, record, &mobulav1.PutKey{Condition: mobulav1.PutKey_CONDITION_ABSENT})
	if err == nil && !written {
		return errExists
	}
	return err
}

// update applies an event to the stored state of a submission, and returns the result. It returns errNotFound if the submission was deleted,
// even if another one has its id now. It repeats only after another writer has changed the record, and a record has few changes.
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
		if written, err := s.put(ctx, next, &mobulav1.PutKey{Condition: mobulav1.PutKey_CONDITION_VERSION, Version: stored.Revision}); written || err != nil {
			return next, err
		}
	}
}

// put writes a record, and reports whether the condition of the command held.
func (s *store) put(ctx context.Context, record submission.Record, put *mobulav1.PutKey) (written bool, err error) {
	put.Namespace, put.Key = keyspace.Submissions, record.ID()
	if put.Value, err = record.Encode(); err != nil {
		return false, err
	}
	results, err := s.apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}})
	if err != nil {
		return false, err
	}
	switch results[0].GetCode() {
	case mobulav1.ResultCode_RESULT_CODE_OK:
		return true, nil
	case mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, mobulav1.ResultCode_RESULT_CODE_CONFLICT, mobulav1.ResultCode_RESULT_CODE_NOT_FOUND:
		return false, nil
	default:
		return false, fmt.Errorf("write the submission: %s", results[0].GetMessage())
	}
}

// deletesMax is how many records one batch deletes.
const deletesMax = 1000

// delete deletes final records. Such a record never changes, so if its revision differs, it has been deleted already.
func (s *store) delete(ctx context.Context, records ...submission.Stored) error {
	for chunk := range slices.Chunk(records, deletesMax) {
		var commands []*mobulav1.Command
		for _, r := range chunk {
			commands = append(commands, &mobulav1.Command{
				Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{Namespace: keyspace.Submissions, Key: r.ID(), Version: r.Revision}},
			})
		}
		if _, err := s.apply(ctx, commands...); err != nil {
			return err
		}
	}
	return nil
}

// apply runs commands. While the control plane is unavailable, it repeats them with the same numbers, so that each is applied once.
func (s *store) apply(ctx context.Context, commands ...*mobulav1.Command) ([]*mobulav1.CommandResult, error) {
	batch := s.begin(commands)
	defer s.end(batch)
	for pause := backoff.New(retryFirst, retryMax); ; {
		answer, err := s.control.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: batch})
		if err == nil {
			return answer.GetResult().GetResults(), nil
		}
		if status.Code(err) != codes.Unavailable || !pause.Wait(ctx) {
			return nil, fmt.Errorf("write to the control plane, which may have applied the change: %w", err)
		}
	}
}

// begin numbers the commands of a batch.
func (s *store) begin(commands []*mobulav1.Command) *mobulav1.Batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, s.sequence+1)
	for _, c := range commands {
		s.sequence++
		c.Sequence = s.sequence
	}
	return &mobulav1.Batch{ClientId: s.clientID, Acked: s.open[0] - 1, Commands: commands}
}

// end lets the control plane forget the results of a batch.
func (s *store) end(batch *mobulav1.Batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(first uint64) bool { return first == batch.GetCommands()[0].GetSequence() })
}
