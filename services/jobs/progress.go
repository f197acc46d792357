package jobs

import (
	"context"

	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// progress carries the start and the drivers of a run to the goroutine that records them. The entrypoint's output thus keeps flowing while the
// control plane is unavailable. Only record runs on that goroutine.
type progress struct {
	node   chan string            // gets at most one element
	driver chan supervisor.Driver // has the last driver that is not recorded yet
}

func newProgress() *progress {
	return &progress{node: make(chan string, 1), driver: make(chan supervisor.Driver, 1)}
}

func (p *progress) started(node string) { p.node <- node }

func (p *progress) driverConnected(d supervisor.Driver) {
	select {
	case <-p.driver:
	default:
	}
	p.driver <- d
}

// close makes record return when it has recorded everything.
func (p *progress) close() {
	close(p.node)
	close(p.driver)
}

func (p *progress) record(r *run) {
	if r.record.Queued() {
		r.recordEvent(submission.Placed{})
	}
	node, started := <-p.node
	if !started {
		return
	}
	r.recordEvent(submission.Started{Node: node})
	for d := range p.driver {
		ctx, cancel := context.WithTimeout(r.service.recording, callTimeout)
		nodes, _ := listNodes(ctx, r.service.host.Control) // Without the node's record, the driver has no address.
		cancel()
		r.recordEvent(submission.DriverConnected{Driver: submission.DriverInfo{ID: d.Job, IP: addressOf(nodes[node]), PID: d.PID}})
	}
}
