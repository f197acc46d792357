package kernel

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// Components are the components that all other packages may use.
type Components struct {
	*Shared

	Recorder  *recorder.Recorder
	Artifacts *artifact.Cache
	Status    *Status
	Running   *RunningTasks
	Events    *EventLog
	Jobs      *JobTable
	Problems  *ProblemBoard
	Queries   *QueryServer
}

// New checks a configuration, and creates the state machines and the components. It starts nothing. archiver packs
// directories for peers, and is nil on a node that has none.
func New(cfg Config, router Router, archiver artifact.Archiver) (*Components, error) {
	ctx, stop := context.WithCancel(context.Background())
	sh, err := newShared(ctx, cfg)
	if err != nil {
		stop()
		return nil, err
	}
	sh.Loop = &Loop{
		Shared: sh, router: router, stop: stop, dismissed: make(chan struct{}),
		sessions: make(map[ownership.Session]*Session),
	}
	c := &Components{Shared: sh, Running: new(RunningTasks)}
	c.Recorder = recorder.New(ctx, sh.Config.ControlPlane, senderOf(sh), sh.Loop.Lend(), sh.Log)
	c.Artifacts = artifact.New(artifact.Config{NodeDir: sh.NodeDir(), Logger: sh.Log, Archiver: archiver})
	c.Status = &Status{Shared: sh, recorder: c.Recorder, reserved: make(chan struct{}, 1)}
	c.Events = &EventLog{Shared: sh, recent: activity.NewRing[*mobulav1.EventInfo](eventsMax)}
	c.Jobs = &JobTable{
		Shared: sh, recorder: c.Recorder, artifacts: c.Artifacts, events: c.Events, byID: make(map[id.Job]*Job),
	}
	c.Problems = &ProblemBoard{Shared: sh, recorder: c.Recorder, events: c.Events, jobs: c.Jobs}
	c.Queries = &QueryServer{Shared: sh, recorder: c.Recorder}
	return c, nil
}

// Join gives the node its cluster. It is called at most once, before the node starts.
func (c *Components) Join(cluster Cluster) { c.Cluster = cluster }
