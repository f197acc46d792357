package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
	"github.com/mobula-dev/mobula/services/dashboard/internal/record"
)

const (
	// listedRecordsMax limits the list of records to the newest. Older records still open by their job's id.
	listedRecordsMax = 1000
	// captureTimeout limits the capture of a record for a report.
	captureTimeout = time.Minute
)

// Jobs gives the records of jobs from a node, from a history directory, or from both.
type Jobs struct {
	live    *record.Source // nil without a node
	history record.Dir     // empty without a directory
}

// NodeJobs returns the jobs of the cluster that conn reaches. historyDir has their records, or is empty. version is the
// version of this program.
func NodeJobs(conn grpc.ClientConnInterface, historyDir, version string) Jobs {
	return Jobs{live: &record.Source{Gateway: gateway.New(conn), Version: version}, history: record.Dir(historyDir)}
}

// RecordedJobs returns the jobs that have a record in a history directory.
func RecordedJobs(dir string) Jobs { return Jobs{history: record.Dir(dir)} }

// Find returns the only job whose id starts with prefix. If prefix is empty, it returns the newest job.
func (j Jobs) Find(ctx context.Context, prefix string) (id.Job, error) {
	all, where, err := j.ids(ctx, prefix != "")
	if err != nil {
		return id.Job{}, err
	}
	if len(all) == 0 {
		return id.Job{}, fmt.Errorf("there is no job %s", where)
	}
	matches := slices.DeleteFunc(all, func(job id.Job) bool {
		return !strings.HasPrefix(job.String(), strings.ToLower(prefix))
	})
	switch {
	case len(matches) == 0:
		return id.Job{}, fmt.Errorf("no job %s has an id that starts with %q", where, prefix)
	case len(matches) > 1 && prefix != "":
		return id.Job{}, fmt.Errorf("%d jobs have an id that starts with %q, such as %s and %s: give more digits",
			len(matches), prefix, matches[0], matches[1])
	}
	return matches[0], nil
}

// ids returns the ids of the jobs, newest first, and says where it has looked. internal includes Mobula's own jobs.
func (j Jobs) ids(ctx context.Context, internal bool) (ids []id.Job, where string, _ error) {
	if j.live != nil {
		jobs, err := j.live.AllJobs(ctx)
		for _, job := range jobs {
			if internal || !job.GetInternal() {
				ids = append(ids, record.JobID(job))
			}
		}
		return ids, "in the cluster", err
	}
	entries, err := j.history.List()
	if err != nil {
		return nil, "", fmt.Errorf("read the history directory: %w", err)
	}
	for _, e := range entries {
		ids = append(ids, e.Job)
	}
	return ids, "in " + string(j.history), nil
}

// record returns the record of a job. For a job that has finished, it prefers the stored record, because a node forgets
// the details of old jobs.
func (j Jobs) record(ctx context.Context, job id.Job) (*record.Record, error) {
	stored, storedErr := j.stored(job)
	if j.live == nil || stored != nil && stored.Complete {
		return stored, storedErr
	}
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	jobs, err := j.live.AllJobs(ctx)
	i := slices.IndexFunc(jobs, func(info *mobulav1.JobInfo) bool { return record.JobID(info) == job })
	switch {
	case i >= 0:
		return j.live.Capture(ctx, jobs[i], stored)
	case stored == nil && err != nil:
		return nil, err
	default:
		return stored, storedErr
	}
}

// stored returns the record of a job from the history directory.
func (j Jobs) stored(job id.Job) (*record.Record, error) {
	if j.history != "" {
		r, err := j.history.Load(job)
		if err == nil {
			return r, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, gateway.Errorf(gateway.FailedPrecondition, "The record of this job cannot be shown: %v.", err)
		}
	}
	return nil, gateway.Errorf(gateway.NotFound, "There is no record of job %s.", job)
}

// recordList is the list of a history directory, as the pages read it.
type recordList struct {
	Records []recordRow `json:"records"`
	Total   int         `json:"total"`
}

type recordRow struct {
	Job           string          `json:"job"`
	UpdatedUnixMs int64           `json:"updatedUnixMs"`
	Complete      bool            `json:"complete"`
	SizeBytes     int64           `json:"sizeBytes"`
	Info          json.RawMessage `json:"info,omitempty"`
	Problem       string          `json:"problem,omitempty"`
}

// listRecords lists the newest records. A record that cannot be read is listed with its problem.
func (j Jobs) listRecords() (recordList, error) {
	list := recordList{Records: []recordRow{}}
	if j.history == "" {
		return list, nil
	}
	entries, err := j.history.List()
	if err != nil {
		return list, gateway.Errorf(gateway.Unavailable, "The history directory cannot be read: %v.", err)
	}
	list.Total = len(entries)
	for _, e := range entries[:min(len(entries), listedRecordsMax)] {
		row := recordRow{Job: e.Job.String(), UpdatedUnixMs: e.ModifiedUnixMs, SizeBytes: e.SizeBytes}
		if h, err := j.history.LoadHeader(e.Job); err != nil {
			row.Problem = fmt.Sprintf("This record cannot be shown: %v.", err)
		} else {
			row.UpdatedUnixMs, row.Complete, row.Info = h.UpdatedUnixMs, h.Complete, h.Info
		}
		list.Records = append(list.Records, row)
	}
	return list, nil
}
