package nodetest

import (
	"context"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// JobRecords is the table of jobs that the fake control planes of several nodes share. A nil table has no records.
type JobRecords struct {
	mu      sync.Mutex
	byID    map[string]*mobulav1.JobRecord
	changed chan struct{} // closed and replaced at each change
}

// NewJobRecords returns an empty table.
func NewJobRecords() *JobRecords {
	return &JobRecords{byID: make(map[string]*mobulav1.JobRecord), changed: make(chan struct{})}
}

// apply records the start or the end of a job.
func (r *JobRecords) apply(c *mobulav1.Command) {
	switch {
	case r == nil:
	case c.GetStartJob() != nil && r.get(c.GetStartJob().GetJobId()) == nil:
		r.Put(&mobulav1.JobRecord{JobId: c.GetStartJob().GetJobId(), Status: mobulav1.JobStatus_JOB_STATUS_RUNNING})
	case c.GetFinishJob() != nil:
		r.Put(&mobulav1.JobRecord{JobId: c.GetFinishJob().GetJobId(), Status: c.GetFinishJob().GetStatus()})
	}
}

func (r *JobRecords) get(job []byte) *mobulav1.JobRecord {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return proto.CloneOf(r.byID[string(job)])
}

// Put adds or replaces the record of a job.
func (r *JobRecords) Put(record *mobulav1.JobRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byID[string(record.GetJobId())] = record
	close(r.changed)
	r.changed = make(chan struct{})
}

// jobStream is a watch of the table. It sends all records after each change.
type jobStream struct {
	grpc.ClientStream
	ctx     context.Context
	records *JobRecords
	changed chan struct{}
}

// Recv waits for the next change.
func (s *jobStream) Recv() (*mobulav1.WatchRecordsResponse, error) {
	if s.changed != nil {
		select {
		case <-s.changed:
		case <-s.ctx.Done():
			return nil, s.ctx.Err()
		}
	}
	s.records.mu.Lock()
	defer s.records.mu.Unlock()
	s.changed = s.records.changed
	m := &mobulav1.WatchRecordsResponse{Synced: true}
	for _, job := range slices.Sorted(maps.Keys(s.records.byID)) {
		m.Events = append(m.Events, &mobulav1.RecordEvent{Key: &mobulav1.RecordKey{Id: []byte(job)}})
	}
	return m, nil
}
