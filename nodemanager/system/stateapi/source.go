package stateapi

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Source provides the rows of one node. Only Row is called under the node's lock.
//
// The methods with a visit function scan the node's records. They may call visit under the node's lock, so visit must
// be quick. They release the lock after every few records, and then call pause unless it is nil. They return a gRPC
// status error if ctx is done.
//
// A node may have millions of tasks or objects, so most scans report only the fields that filter and order a list, and
// an opaque Item. The server calls Row only for the items that it returns. The ids in those reports are borrowed: visit
// must not change them.
type Source interface {
	// Status counts the node's jobs, actors, workers, tasks and objects.
	Status(ctx context.Context) (*mobulav1.GetStatusResponse, error)
	// NodeInfo describes the node.
	NodeInfo() *mobulav1.NodeInfo

	// Tasks visits the unfinished and the recently finished tasks.
	Tasks(ctx context.Context, visit func(Task), pause func()) error
	// Actors visits the live and the recently dead actors that the node knows better than the control plane does. It
	// may visit an actor twice.
	Actors(ctx context.Context, visit func(Actor), pause func()) error
	// Workers visits the live and the recently exited workers.
	Workers(ctx context.Context, visit func(Worker), pause func()) error
	// Objects visits the objects that the node owns or borrows.
	Objects(ctx context.Context, visit func(Object), pause func()) error
	// Copy returns the row of an object that the node knows or has a cached copy of, and otherwise nil. The row names
	// this node exactly if the value is inline or in this node's store.
	Copy(oid id.Object) *mobulav1.ObjectInfo
	// Groups visits the placement groups.
	Groups(ctx context.Context, visit func(Group), pause func()) error
	// Jobs visits the running jobs.
	Jobs(ctx context.Context, visit func(Job), pause func()) error
	// RuntimeEnvs visits the runtime environments of each running job. The job's own environment comes first.
	RuntimeEnvs(
		ctx context.Context, visit func(jobStartedUnixNs int64, envs []*mobulav1.RuntimeEnvInfo), pause func(),
	) error
	// Events visits an event for each recent exit of a worker, each recent death of an actor, and each recent warning.
	Events(ctx context.Context, visit func(*mobulav1.EventInfo), pause func()) error
	// Row builds the row of an Item that a scan has reported. It returns nil if the item no longer exists.
	Row(item any) proto.Message

	// WorkerLog returns the name of a log file of the worker that a validated request selects, and whether that worker
	// is alive. The name is empty if the request has a worker id or a pid that the node does not know. Errors are gRPC
	// status errors.
	WorkerLog(r *mobulav1.ReadLogRequest, stream workerpool.Stream) (name string, alive bool, err error)
	// LogKind returns the kind of the log file with that name: "worker_out", "worker_err", "runtime_env_setup" or
	// "node".
	LogKind(name string) string
}

// Entry identifies a record that a scan reports.
type Entry struct {
	// ID is the id of the record, and JobID is the id of its job. An object may have no job.
	ID, JobID []byte
	// Item is the argument for Source.Row.
	Item any
}

// Task is a task, as a scan reports it.
type Task struct {
	Entry
	Function        string
	Kind            mobulav1.TemplateKind
	State           mobulav1.TaskState
	SubmittedUnixNs int64
	// OwnedByPeer is true for a task that a peer has forwarded to this node.
	OwnedByPeer bool
	// AtPeer is true for a task that this node has forwarded to a peer.
	AtPeer bool
	// These are the ids of the fields of TaskInfo. Each is nil if the task has none.
	ActorID, ParentID, NodeID, WorkerID []byte
}

// Actor is an actor, as a scan reports it.
type Actor struct {
	Entry
	Class         string
	Status        mobulav1.ActorStatus
	CreatedUnixNs int64
}

// Worker is a worker, as a scan reports it.
type Worker struct {
	Entry
	State         mobulav1.WorkerState
	StartedUnixNs int64
}

// Object is an object, as a scan reports it.
type Object struct {
	Entry
	State       mobulav1.ObjectState
	SizeBytes   uint64
	OwnedByPeer bool
}

// Group is a placement group, as a scan reports it.
type Group struct {
	Entry
	State       mobulav1.PlacementGroupInfo_State
	OwnedByPeer bool
}

// Job is a running job, as a scan reports it.
type Job struct {
	// Info is the job's row. The server may change it.
	Info *mobulav1.JobInfo
	// Remote is true if the job's driver is on another node.
	Remote bool
	// Ended is true if the job's driver has exited. The row's status does not show that.
	Ended bool
	// OwnedTasks is the number of unfinished tasks, without those that peers have forwarded to this node.
	OwnedTasks uint64
}

// textMax bounds the messages in rows, in bytes.
const textMax = 1000

// Shorten truncates a message that is too long for a row.
func Shorten(text string) string {
	if len(text) <= textMax {
		return text
	}
	return fmt.Sprintf("%.*s…", textMax/4, text) // a character has at most 4 bytes
}

// Severity returns the severity of an event that is either expected or a failure.
func Severity(expected bool) mobulav1.EventSeverity {
	if expected {
		return mobulav1.EventSeverity_EVENT_SEVERITY_INFO
	}
	return mobulav1.EventSeverity_EVENT_SEVERITY_ERROR
}
