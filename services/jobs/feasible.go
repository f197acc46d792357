package jobs

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// timeoutError is the cause with which a submission's start is given up. It is the message of the failure.
type timeoutError string

// Error implements error.
func (e timeoutError) Error() string { return string(e) }

// expireInfeasible fails the queued submissions for which no node has been large enough during the last startTimeout.
// It does nothing if the operator has set a limit on the whole wait.
func (s *service) expireInfeasible(ctx context.Context, runs map[string]*run, now time.Time) error {
	queued := make(map[uint64]bool)
	for _, p := range s.queue.places() {
		if p.Demand != "" {
			queued[p.Arrival] = true
		}
	}
	for _, r := range runs {
		if !queued[r.record.Arrival] {
			r.lastFeasible = time.Time{} // Each attempt gets the whole time.
		}
	}
	if len(queued) == 0 || s.waitMax > 0 {
		return nil
	}
	nodes, err := listNodes(ctx, s.host.Control)
	if err != nil {
		return err
	}
	for _, r := range runs {
		switch {
		case !queued[r.record.Arrival]:
		case r.lastFeasible.IsZero() || isFeasible(r.record.Request, nodes):
			r.lastFeasible = now
		case now.Sub(r.lastFeasible) >= startTimeout:
			r.giveUp(timeoutError(
				fmt.Sprintf(
					"The job did not start, because the cluster has had no node with its resources and labels for %v.",
					startTimeout,
				),
			))
		}
	}
	return nil
}

// isFeasible reports whether some node could run an entrypoint if that node were idle.
func isFeasible(request submission.Request, nodes map[string]*mobulav1.NodeRecord) bool {
	quantities := request.Quantities()
	for _, node := range nodes {
		if node.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD || !hasQuantities(node, quantities) {
			continue
		}
		has := make(map[string]string)
		for _, label := range node.GetLabels() {
			has[label.GetName()] = label.GetValue()
		}
		if unmet, _ := labels.Unmet(has, request.LabelSelector); unmet == "" {
			return true
		}
	}
	return false
}

func hasQuantities(node *mobulav1.NodeRecord, quantities map[string]float64) bool {
	for name, units := range quantities {
		if name != "memory" { // Memory is counted in bytes.
			units = math.Round(units * accelerator.Unit)
		}
		if !slices.ContainsFunc(node.GetResources(), func(q *mobulav1.Quantity) bool {
			return q.GetName() == name && float64(q.GetUnits()) >= units
		}) {
			return false
		}
	}
	return true
}
