package kernel

import (
	"crypto/rand"
	"os"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Job is the work of one driver, as far as this node takes part in it.
type Job struct {
	lifecycle.Job
	JobPeers
	JobParts

	ID        id.Job
	Namespace string
	Program   string
	Language  mobulav1.Language
	Started   int64 // wall clock, in Unix nanoseconds
	OwnsNode  bool  // the node exits when the job ends
	Sched     *scheduler.Job

	// Driver is nil after the driver has exited. It is the session of DriverLink if the driver is on another node.
	Driver    *Session
	NodeLinks bool // see IsNodeJob

	Code      JobCode
	Budget    JobBudget
	Workers   JobWorkers
	Templates JobTemplates
	Lineage   reconstruction.Job // what the job keeps in order to reconstruct lost objects
	warned    map[string]bool    // the demands about which the driver has been warned
}

// JobParts has the state that higher packages keep for a job.
type JobParts struct {
	Pool      Part // of package workers
	Avoided   Part // of package peers
	Records   Part // of package remoteobjects
	Spillback Part // of package forward
}

// ChooseID gives a random id to a job that begins on this node.
func (j *Job) ChooseID() {
	_, _ = rand.Read(j.ID[:]) // Read never returns an error.
}

// String names the job for people.
func (j *Job) String() string { return j.ID.String() }

// Transient reports whether the node remembers nothing of the job after its end. That is so for the supervisor of a
// submission, because the submission has a record of its own, and a burst of supervisors would displace the history of
// the users' jobs.
func (j *Job) Transient() bool { return strings.HasPrefix(j.Namespace, keyspace.Supervisors) }

// AttachDriver gives a new job its driver on this node, and the driver's executable if it has sent one.
func (j *Job) AttachDriver(s *Session, executable *os.File) {
	j.Driver, j.Code.Executable = s, executable
}

// detachDriver notes that the driver has exited.
func (j *Job) detachDriver() { j.Driver = nil }

// firstWarning reports whether the driver should be warned about a demand, and notes that it has been.
func (j *Job) firstWarning(why string) bool {
	if j.warned[why] || len(j.warned) == warningsMax {
		return false
	}
	if j.warned == nil {
		j.warned = make(map[string]bool)
	}
	j.warned[why] = true
	return true
}

// shrink frees the larger parts of a job that has ended. The records of finished tasks, exited workers and dead actors
// still refer to the job, but do not need those parts.
func (j *Job) shrink() {
	j.Code.Functions, j.Code.schemas.names, j.Workers.Env, j.warned = nil, nil, nil, nil
}
