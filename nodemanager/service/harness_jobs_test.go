package service

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// jobRecords is the table of jobs that the fake control planes of several nodes share. A nil table has no records.
type jobRecords struct {
	mu      sync.Mutex
	byID    map[string]*mobulav1.JobRecord
	changed chan struct{} // closed and replaced at each change
}

func newJobRecords() *jobRecords {
	return &jobRecords{byID: make(map[string]*mobulav1.JobRecord), changed: make(chan struct{})}
}

// apply records the start or the end of a job.
func (r *jobRecords) apply(c *mobulav1.Command) {
	switch {
	case r == nil:
	case c.GetStartJob() != nil && r.get(c.GetStartJob().GetJobId()) == nil:
		r.put(&mobulav1.JobRecord{JobId: c.GetStartJob().GetJobId(), Status: mobulav1.JobStatus_JOB_STATUS_RUNNING})
	case c.GetFinishJob() != nil:
		r.put(&mobulav1.JobRecord{JobId: c.GetFinishJob().GetJobId(), Status: c.GetFinishJob().GetStatus()})
	}
}

func (r *jobRecords) get(job []byte) *mobulav1.JobRecord {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return proto.CloneOf(r.byID[string(job)])
}

func (r *jobRecords) put(record *mobulav1.JobRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byID[string(record.GetJobId())] = record
	close(r.changed)
	r.changed = make(chan struct{})
}

// jobStream is a watch of the table. It reports each change as a new beginning, after which every record may differ.
type jobStream struct {
	grpc.ClientStream
	ctx     context.Context
	records *jobRecords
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
	return &mobulav1.WatchRecordsResponse{Synced: true}, nil
}
