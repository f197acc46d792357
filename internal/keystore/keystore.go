// Package keystore reads and writes keys of the control plane for the services that run inside a node.
package keystore

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
)

// retryFirst and retryMax are the shortest and the longest pause before a call is repeated.
const retryFirst, retryMax = 20 * time.Millisecond, time.Second

// Absent and Any stand for the version in a condition. Absent requires that the key does not exist, and Any requires
// nothing.
const (
	Absent uint64 = 0
	Any    uint64 = math.MaxUint64
)

// Store has the keys of one namespace. Its methods may be called from any goroutine. After an error, a write may have
// been applied.
type Store struct {
	control   mobulav1.ControlPlaneServiceClient
	namespace string
	clientID  []byte

	mu       sync.Mutex // guards the fields below
	sequence uint64     // the sequence number of the last command
	open     []uint64   // the first sequence number of each batch that may still be repeated, ascending
}

// New returns the store of a namespace. Writes need a client in the role of a node.
func New(control mobulav1.ControlPlaneServiceClient, namespace string) *Store {
	s := &Store{control: control, namespace: namespace, clientID: make([]byte, 16)}
	_, _ = rand.Read(s.clientID) // Read never fails: crypto/rand terminates the process instead.
	return s
}

func (s *Store) key(name string) *mobulav1.RecordKey {
	return &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: s.namespace, Name: name}
}

// Get returns a key, or nil if it does not exist.
func (s *Store) Get(ctx context.Context, name string) (*mobulav1.KeyRecord, error) {
	r, err := GetRecord(ctx, s.control, s.key(name))
	return r.GetKey(), err
}

// List returns all keys, in the order of their names.
func (s *Store) List(ctx context.Context) ([]*mobulav1.KeyRecord, error) {
	return s.list(ctx, &mobulav1.ListRecordsRequest{Prefix: s.key("")})
}

// Versions returns the keys that have a prefix, in the order of their names and without their values.
func (s *Store) Versions(ctx context.Context, prefix string) ([]*mobulav1.KeyRecord, error) {
	return s.list(ctx, &mobulav1.ListRecordsRequest{Prefix: s.key(prefix), KeysOnly: true})
}

func (s *Store) list(ctx context.Context, q *mobulav1.ListRecordsRequest) (keys []*mobulav1.KeyRecord, err error) {
	err = EachRecord(ctx, s.control, q, func(r *mobulav1.Record) { keys = append(keys, r.GetKey()) })
	return keys, err
}

// Put writes a key if its current version matches version, which may be Absent or Any. It reports whether it has
// written the key.
func (s *Store) Put(ctx context.Context, name string, value []byte, version uint64) (bool, error) {
	put := &mobulav1.PutKey{Namespace: s.namespace, Key: name, Value: value}
	if version == Absent {
		put.Condition = mobulav1.PutKey_CONDITION_ABSENT
	} else if version != Any {
		put.Condition, put.Version = mobulav1.PutKey_CONDITION_VERSION, version
	}
	return s.change(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}})
}

// Delete deletes a key unless it has changed since it was read, and reports whether it has deleted the key.
func (s *Store) Delete(ctx context.Context, key *mobulav1.KeyRecord) (bool, error) {
	remove := &mobulav1.DeleteKey{Namespace: s.namespace, Key: key.GetKey(), Version: key.GetVersion()}
	return s.change(ctx, &mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: remove}})
}

func (s *Store) change(ctx context.Context, c *mobulav1.Command) (bool, error) {
	results, err := s.Apply(ctx, c)
	if err != nil {
		return false, err
	}
	switch results[0].GetCode() {
	case mobulav1.ResultCode_RESULT_CODE_OK:
		return true, nil
	case mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, mobulav1.ResultCode_RESULT_CODE_CONFLICT,
		mobulav1.ResultCode_RESULT_CODE_NOT_FOUND:
		return false, nil
	default:
		return false, fmt.Errorf("write to the control plane: %s", results[0].GetMessage())
	}
}

// Apply runs commands. While the control plane is unavailable, it repeats them with the same numbers, so that each is
// applied once.
func (s *Store) Apply(ctx context.Context, commands ...*mobulav1.Command) ([]*mobulav1.CommandResult, error) {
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
func (s *Store) begin(commands []*mobulav1.Command) *mobulav1.Batch {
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
func (s *Store) end(batch *mobulav1.Batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(first uint64) bool { return first == batch.GetCommands()[0].GetSequence() })
}

// GetRecord reads one record of any table. The result is empty if there is no such record.
func GetRecord(
	ctx context.Context, control mobulav1.ControlPlaneServiceClient, key *mobulav1.RecordKey,
) (*mobulav1.Record, error) {
	answer, err := control.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
	if len(answer.GetRecords()) == 0 {
		return nil, err
	}
	return answer.GetRecords()[0], err
}

// EachRecord calls use for the records on all pages of a listing.
func EachRecord(
	ctx context.Context,
	control mobulav1.ControlPlaneServiceClient,
	q *mobulav1.ListRecordsRequest,
	use func(*mobulav1.Record),
) error {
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
