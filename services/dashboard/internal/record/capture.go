package record

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

// jobsMax is the most jobs that a node lists.
const jobsMax = 10_000

// Source captures records from a node.
type Source struct {
	// Gateway reaches the node.
	Gateway *gateway.Gateway
	// Version is the version of this program.
	Version string
}

// Jobs returns up to limit jobs of the cluster, newest first.
func (s Source) Jobs(ctx context.Context, limit int) ([]*mobulav1.JobInfo, error) {
	var jobs []*mobulav1.JobInfo
	request := &mobulav1.ListJobsRequest{Scope: cluster}
	m, err := gateway.For(request)
	if err != nil {
		return nil, err
	}
	for len(jobs) < limit {
		request.Limit = uint32(limit - len(jobs))
		response, err := s.Gateway.Call(ctx, m, request)
		if err != nil {
			return nil, err
		}
		page, _ := response.(*mobulav1.ListJobsResponse)
		jobs, request.PageToken = append(jobs, page.GetJobs()...), page.GetNextPageToken()
		if len(request.GetPageToken()) == 0 || len(page.GetJobs()) == 0 {
			break
		}
	}
	return jobs, nil
}

// AllJobs returns the jobs that the cluster remembers, newest first.
func (s Source) AllJobs(ctx context.Context) ([]*mobulav1.JobInfo, error) {
	return s.Jobs(ctx, jobsMax)
}

// nodeID returns the id of the node that the source reaches.
func (s Source) nodeID(ctx context.Context) ([]byte, error) {
	request := new(mobulav1.GetStatusRequest)
	m, err := gateway.For(request)
	if err != nil {
		return nil, err
	}
	response, err := s.Gateway.Call(ctx, m, request)
	status, _ := response.(*mobulav1.GetStatusResponse)
	return status.GetNode().GetRecord().GetRef().GetNodeId(), err
}

// JobID returns the id of a job's row.
func JobID(job *mobulav1.JobInfo) id.Job {
	jobID, _ := id.FromBytes[id.Job](job.GetRecord().GetJobId()) // A node sends only valid ids.
	return jobID
}

// Finished reports whether a job is no longer running.
func Finished(job *mobulav1.JobInfo) bool {
	return job.GetRecord().GetStatus() != mobulav1.JobStatus_JOB_STATUS_RUNNING
}

// Capture asks the node about a job. A call that fails is recorded with its error, unless previous has a response to
// it. previous is an earlier record of the job, or nil. If ctx is done, the remaining calls fail.
func (s Source) Capture(ctx context.Context, job *mobulav1.JobInfo, previous *Record) (*Record, error) {
	return s.capture(ctx, job, previous, false)
}

// capture is Capture. If brief is set, it leaves out the newest tasks and the objects, which cost the node more than
// everything else.
func (s Source) capture(ctx context.Context, job *mobulav1.JobInfo, previous *Record, brief bool) (*Record, error) {
	info, err := protojson.Marshal(job)
	if err != nil {
		return nil, fmt.Errorf("encode the job: %w", err)
	}
	c := &capture{
		gateway: s.Gateway, job: job, brief: brief, previous: responsesOf(previous), asked: make(map[string]bool),
	}
	c.record.Header = Header{
		Version:       Version,
		Job:           JobID(job).String(),
		Mobula:        s.Version,
		UpdatedUnixMs: time.Now().UnixMilli(),
		Complete:      Finished(job),
		Info:          info,
		Notes:         []string{},
	}
	c.run(ctx)
	c.note("These parts were left out, because a record is limited to 16 MiB", c.tooLarge)
	c.note("The node did not answer these calls, so they are from an earlier moment", c.stale)
	if previous != nil {
		c.record.carryOver(previous)
	}
	return &c.record, c.err
}

// capture is the state of one Capture.
type capture struct {
	gateway  *gateway.Gateway
	job      *mobulav1.JobInfo
	brief    bool
	previous map[string]Call // by callKey
	asked    map[string]bool // by callKey
	record   Record
	bytes    int
	tooLarge []string // methods
	stale    []string // methods
	err      error    // the first mistake of this program; errors of the node are recorded instead
}

// responsesOf returns the successful calls of a record by their keys.
func responsesOf(r *Record) map[string]Call {
	if r == nil {
		return nil
	}
	calls := make(map[string]Call)
	for _, c := range r.Calls {
		m, err := gateway.Lookup(c.Method)
		if err != nil || c.Error != nil {
			continue
		}
		if request, err := m.ParseRequest(c.Request); err == nil {
			calls[callKey(m, request)] = c
		}
	}
	return calls
}

func callKey(m *gateway.Method, request proto.Message) string {
	// The request was parsed, or is this package's own.
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(request)
	return m.Name + "/" + string(encoded)
}

// ask makes a call and records it. The edit functions may change the response first. ask returns nil if the call failed
// or was made before.
func ask[Response proto.Message](
	ctx context.Context, c *capture, request proto.Message, edit ...func(Response),
) Response {
	var response Response
	m, err := gateway.For(request)
	if err != nil {
		c.fail(err)
		return response
	}
	if c.asked[callKey(m, request)] {
		return response
	}
	c.asked[callKey(m, request)] = true
	message, err := c.gateway.Call(ctx, m, request)
	if err != nil {
		c.addFailure(m, request, gateway.AsError(err))
		return response
	}
	response, _ = message.(Response)
	for _, f := range edit {
		f(response)
	}
	c.addResponse(m.Name, request, response)
	return response
}

func (c *capture) addResponse(method string, request, response proto.Message) {
	c.add(Call{Method: method, Request: c.encode(request), Response: c.encode(response)})
}

func (c *capture) addFailure(m *gateway.Method, request proto.Message, failure *gateway.Error) {
	earlier, ok := c.previous[callKey(m, request)]
	if !ok {
		c.add(Call{Method: m.Name, Request: c.encode(request), Error: failure})
		return
	}
	if failure.Code != gateway.NotFound { // What the node has forgotten has not changed.
		c.stale = append(c.stale, m.Name)
	}
	c.add(earlier)
}

func (c *capture) add(call Call) {
	if c.bytes+call.size() > BytesMax {
		c.tooLarge = append(c.tooLarge, call.Method)
		return
	}
	c.bytes += call.size()
	c.record.Calls = append(c.record.Calls, call)
}

func (c *capture) encode(m proto.Message) []byte {
	text, err := gateway.Marshal(m)
	c.fail(err)
	return text
}

func (c *capture) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// note adds a sentence about some methods, unless there are none.
func (c *capture) note(sentence string, methods []string) {
	if len(methods) > 0 {
		slices.Sort(methods)
		c.record.Notes = append(c.record.Notes, sentence+": "+strings.Join(slices.Compact(methods), ", ")+".")
	}
}
