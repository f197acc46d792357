package jobs

import (
	"context"

	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// progress carries the start and the drivers of a run to the goroutine that records them. The entrypoint's output thus
// keeps flowing while the control plane is unavailable. Only record runs on that goroutine.
type progress struct {
	latest chan supervisor.Report // has the last report that is not recorded yet
}

func newProgress() *progress { return &progress{latest: make(chan supervisor.Report, 1)} }

// update takes a report of an entrypoint that has started.
func (p *progress) update(report supervisor.Report) {
	select {
	case <-p.latest:
	default:
	}
	p.latest <- report
}

// close makes record return when it has recorded everything.
func (p *progress) close() { close(p.latest) }

func (p *progress) record(r *run, record submission.Record) {
	var node string
	var driver supervisor.Driver
	for report := range p.latest {
		if node == "" {
			node = report.Started.Node
			r.recordEvent(record, submission.Started{Node: node})
		}
		if report.Driver == nil || *report.Driver == driver {
			continue
		}
		driver = *report.Driver
		ctx, cancel := context.WithTimeout(r.service.recording, callTimeout)
		host, _ := getNode(ctx, r.service.host.Control, node) // Without the node's record, the driver has no address.
		cancel()
		r.recordEvent(record, submission.DriverConnected{
			Driver: submission.DriverInfo{ID: driver.Job, IP: addressOf(host), PID: driver.PID},
		})
	}
}
