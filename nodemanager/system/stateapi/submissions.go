package stateapi

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// submissionsPerRead is how many changed submissions are read in one call. A record may have tens of kilobytes.
const submissionsPerRead = 16

// submission is the part of a stored submission that concerns its jobs. services/jobs/submission defines the format.
type submission struct {
	id      string
	version uint64

	Status   string `json:"status"`
	StartMS  int64  `json:"start_ms"`
	ExitCode int    `json:"exit_code"`
	Driver   struct {
		ID string `json:"id"`
	} `json:"driver"`
	Earlier []struct {
		Job string `json:"job_id"`
	} `json:"earlier_attempts"`
}

// submissions finds a submission by its job's id in hexadecimal, and by the namespace of its supervisor. It is never
// changed.
type submissions map[string]*submission

// submissionCache reads the submissions from the control plane, and decodes only those that have changed. Its zero
// value is ready.
type submissionCache struct {
	mu   sync.Mutex // guards last
	last submissions
}

// load returns the present submissions.
func (c *submissionCache) load(ctx context.Context, control mobulav1.ControlPlaneServiceClient) (submissions, error) {
	c.mu.Lock()
	last := c.last
	c.mu.Unlock()
	all := make(submissions)
	var changed []*mobulav1.RecordKey
	q := &mobulav1.ListRecordsRequest{Prefix: submissionKey(""), KeysOnly: true}
	for more := true; more; more = len(q.PageToken) > 0 {
		page, err := control.ListRecords(ctx, q)
		if err != nil {
			return nil, controlError(err)
		}
		for _, r := range page.GetRecords() {
			if s := last[keyspace.Supervisors+r.GetKey().GetKey()]; s != nil && s.version == r.GetKey().GetVersion() {
				all.add(s)
			} else {
				changed = append(changed, submissionKey(r.GetKey().GetKey()))
			}
		}
		q.PageToken = page.GetNextPageToken()
	}
	err := all.read(ctx, control, changed)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = all // After an error, the next call reads only the rest.
	return all, err
}

func controlError(err error) error {
	return status.Errorf(status.Code(err), "control plane: %s", status.Convert(err).Message())
}

func submissionKey(id string) *mobulav1.RecordKey {
	return &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.Submissions, Name: id}
}

// read adds the submissions with some keys.
func (all submissions) read(
	ctx context.Context, control mobulav1.ControlPlaneServiceClient, keys []*mobulav1.RecordKey,
) error {
	for i := 0; i < len(keys); i += submissionsPerRead {
		found, err := control.GetRecords(ctx,
			&mobulav1.GetRecordsRequest{Keys: keys[i:min(len(keys), i+submissionsPerRead)]})
		if err != nil {
			return controlError(err)
		}
		for _, r := range found.GetRecords() {
			s := &submission{id: r.GetKey().GetKey(), version: r.GetKey().GetVersion()}
			// Otherwise it was just deleted, or the Jobs API reports that it is corrupt.
			if json.Unmarshal(r.GetKey().GetValue(), s) == nil {
				all.add(s)
			}
		}
	}
	return nil
}

func (all submissions) add(s *submission) {
	all[keyspace.Supervisors+s.id] = s
	for _, attempt := range s.Earlier {
		all[attempt.Job] = &submission{id: s.id, Status: "FAILED"}
	}
	if s.Driver.ID != "" {
		all[s.Driver.ID] = s
	}
}

// describe completes the row of a job. A driver may close its session normally before its command fails, and only the
// submission knows that.
func (all submissions) describe(row *mobulav1.JobInfo) {
	j := row.GetRecord()
	row.Internal = keyspace.IsReserved(j.GetNamespace())
	s := all[hex.EncodeToString(j.GetJobId())]
	// An id may be used again.
	if own := all[j.GetNamespace()]; row.Internal && own != nil && j.GetStartedUnixNs()/1e6 >= own.StartMS {
		s = own
	}
	if s == nil {
		return
	}
	row.SubmissionId = s.id
	if j.GetStatus() != mobulav1.JobStatus_JOB_STATUS_SUCCEEDED || s.Status != "FAILED" && s.Status != "STOPPED" {
		return
	}
	message := fmt.Sprintf("the command of its submission %s has %s", s.id, strings.ToLower(s.Status))
	if s.ExitCode != 0 {
		message += fmt.Sprintf(" with exit code %d", s.ExitCode)
	}
	row.Record = proto.CloneOf(j) // A control plane in this process may share its records.
	row.Record.Status = mobulav1.JobStatus(mobulav1.JobStatus_value["JOB_STATUS_"+s.Status])
	row.Record.Cause = &mobulav1.Cause{Kind: j.GetCause().GetKind(), Message: message}
}
