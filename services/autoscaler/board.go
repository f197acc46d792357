package autoscaler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/autoscaling"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// A report is written to the control plane's log. A changed status is reported after at most reportPause, and an
	// unchanged one after renewAfter.
	reportPause, renewAfter = 500 * time.Millisecond, autoscaling.Lease / 3
	// lastReportTimeout limits the report that the autoscaler has stopped.
	lastReportTimeout = 10 * time.Second
	// The limits of a status: its lists, and the bytes of each text.
	groupsShown   = 100 // limits.md: nodeGroups
	demandsShown  = 50
	problemsShown = 20
	actionsShown  = 20
	textMax       = 600
)

// ErrNoCluster says that the node is not part of a cluster.
var ErrNoCluster = errors.New(
	`the node accepts no other nodes, or is too old for an autoscaler: start it with "mobula up --listen" or "ray start --head"`,
)

// board keeps the autoscaler's status, logs its changes, and reports it to the cluster. Reports also keep other
// autoscalers out, so they do not wait for a round. It is safe for concurrent use.
type board struct {
	cluster *link
	log     *slog.Logger

	mu     sync.Mutex // guards the fields below
	status *mobulav1.AutoscalerStatus
	groups []*clusterv1.NodeGroup // replaced as a whole
	held   map[string]string      // what each draining instance still holds
}

func newBoard(cfg Config) *board {
	d := cfg.Provider.Describe()
	return &board{
		cluster: &link{dial: cfg.Dial}, log: cfg.Logger, held: make(map[string]string),
		status: &mobulav1.AutoscalerStatus{
			Id: shorten(d.ID, textMax), Provider: d.Kind, State: mobulav1.AutoscalerStatus_STATE_RUNNING,
		},
	}
}

func (b *board) close() { b.cluster.close() }

// claim makes the first report. It returns nil when that has succeeded, or when ctx is done.
func (b *board) claim(ctx context.Context) error {
	for retry, told := backoff.New(reportPause/2, renewAfter/2), ""; ; {
		err := b.report(ctx, b.snapshot())
		if err == nil || isFinal(err) {
			return err
		}
		if err.Error() != told && ctx.Err() == nil {
			told = err.Error()
			b.log.Warn("waiting for the cluster", "error", err)
		}
		if !retry.Wait(ctx) {
			return nil
		}
	}
}

// keepReporting reports until ctx is done, and then reports that the autoscaler has stopped. It fails if another one
// has taken over.
func (b *board) keepReporting(ctx context.Context) error {
	var reported *mobulav1.AutoscalerStatus
	var reportedAt time.Time
	tick := time.NewTicker(reportPause)
	defer tick.Stop()
	for ctx.Err() == nil {
		if s := b.snapshot(); !proto.Equal(s, reported) || time.Since(reportedAt) >= renewAfter {
			switch err := b.report(ctx, s); {
			case err == nil:
				reported, reportedAt = s, time.Now()
			case isFinal(err):
				return err
			default: // The rounds fail too, and say why.
				b.log.Debug("cannot report the autoscaler's status", "error", err)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastReportTimeout)
	defer cancel()
	s := b.snapshot()
	s.State = mobulav1.AutoscalerStatus_STATE_STOPPED
	err := b.report(ctx, s)
	if status.Code(err) == codes.Aborted { // The report that was interrupted has been written in between.
		err = b.report(ctx, s)
	}
	if err != nil {
		b.log.Warn("cannot report that the autoscaler has stopped", "error", err)
	}
	return nil
}

// isFinal reports whether the error of a report means that this autoscaler must not run.
func isFinal(err error) bool {
	return errors.Is(err, ErrNoCluster) || status.Code(err) == codes.AlreadyExists
}

func (b *board) report(ctx context.Context, s *mobulav1.AutoscalerStatus) error {
	request := &clusterv1.ReportAutoscalerRequest{Status: s}
	if IsRunning(s) {
		b.mu.Lock()
		request.Groups = b.groups
		b.mu.Unlock()
	}
	err := b.cluster.call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := clusterv1.NewAutoscalerServiceClient(conn).ReportAutoscaler(ctx, request)
		return err
	})
	if err != nil {
		b.cluster.close()
	}
	if status.Code(err) == codes.Unimplemented {
		return ErrNoCluster
	}
	return err
}

func (b *board) snapshot() *mobulav1.AutoscalerStatus {
	b.mu.Lock()
	defer b.mu.Unlock()
	return proto.CloneOf(b.status)
}

// record logs an action, and adds it to the status.
func (b *board) record(format string, args ...any) {
	text := shorten(fmt.Sprintf(format, args...), textMax)
	b.log.Info("scaling", "action", text)
	b.mu.Lock()
	defer b.mu.Unlock()
	older := b.status.Actions[:min(len(b.status.Actions), actionsShown-1)]
	b.status.Actions = append([]*mobulav1.AutoscalerAction{{UnixNs: time.Now().UnixNano(), Text: text}}, older...)
}

// showDrain notes what a draining instance still holds.
func (b *board) showDrain(instance string, held []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held[instance] = strings.Join(held, "; ")
}

// showFailure shows why no decision can be made.
func (b *board) showFailure(err error) {
	b.mu.Lock()
	b.status.Demands = nil
	b.mu.Unlock()
	b.setProblems([]string{"nothing is scaled at present: " + err.Error()})
}

// declare sets the groups that are reported before the first decision.
func (b *board) declare(groups []decision.Group) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, g := range groups[:min(len(groups), groupsShown)] {
		b.groups = append(b.groups, nodeGroupOf(g, ""))
	}
}

func nodeGroupOf(g decision.Group, failure string) *clusterv1.NodeGroup {
	return &clusterv1.NodeGroup{
		Name:      g.Name,
		Resources: g.Resources,
		Labels:    g.Labels,
		Min:       uint32(g.Min),
		Max:       uint32(g.Max),
		Failure:   shorten(failure, textMax),
	}
}

// show shows a decision.
func (b *board) show(o decision.Observation, d decision.Decision, problems []string) {
	var groups []*mobulav1.NodeGroupStatus
	var offered []*clusterv1.NodeGroup
	for _, g := range d.Groups[:min(len(d.Groups), groupsShown)] {
		groups = append(groups, &mobulav1.NodeGroupStatus{
			Name:      shorten(g.Name, textMax),
			Min:       uint32(g.Min),
			Max:       uint32(g.Max),
			Resources: shorten(g.Resources.String(), textMax),
			Running:   uint32(g.Running),
			Idle:      uint32(g.Idle),
			Starting:  uint32(g.Starting),
			Leaving:   uint32(g.Leaving),
		})
		offered = append(offered, nodeGroupOf(g.Group, g.Failure))
		if g.Failure != "" {
			problems = append(problems, fmt.Sprintf("launches in group %s are paused: %s", g.Name, g.Failure))
		}
	}
	b.mu.Lock()
	held := make(map[string]string)
	for _, r := range d.Drain {
		if what := b.held[r.Instance.Name]; what != "" {
			held[r.Instance.Name] = what
			problems = append(problems, fmt.Sprintf("%s is draining, and still has %s", r.Instance.Name, what))
		}
	}
	b.status.Groups, b.status.Demands, b.held, b.groups = groups, outlooksOf(o, d), held, offered
	b.mu.Unlock()
	b.setProblems(problems)
}

// setProblems replaces the problems, and logs the new ones.
func (b *board) setProblems(problems []string) {
	problems = problems[:min(len(problems), problemsShown)]
	for i, p := range problems {
		problems[i] = shorten(p, textMax)
	}
	b.mu.Lock()
	known := b.status.Problems
	b.status.Problems = problems
	b.mu.Unlock()
	for _, p := range problems {
		if !slices.Contains(known, p) {
			b.log.Warn("the autoscaler has a problem", "problem", p)
		}
	}
}

// outlooksOf returns the worst outlooks of a decision. Among equal verdicts, requests come first.
func outlooksOf(o decision.Observation, d decision.Decision) (rows []*mobulav1.DemandOutlook) {
	demands, outlooks := slices.Concat(o.Requests, o.Demands), slices.Concat(d.Requests, d.Demands)
	order := make([]int, len(demands))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(outlooks[b].Verdict, outlooks[a].Verdict) })
	for _, i := range order[:min(len(order), demandsShown)] {
		row := &mobulav1.DemandOutlook{
			Demand:  demands[i].String(),
			Outlook: shorten(outlooks[i].Text, textMax),
			Blocked: outlooks[i].Verdict >= decision.Limit,
		}
		if i < len(o.Requests) {
			row.Demand, row.Requested = row.Demand+", requested", true
		} else {
			row.Resources, row.PlacementGroup = maps.Clone(demands[i].Resources), demands[i].Strategy != decision.Single
		}
		row.Demand = shorten(row.Demand, textMax)
		rows = append(rows, row)
	}
	return rows
}

// shorten returns valid UTF-8 of at most limit bytes.
func shorten(text string, limit int) string {
	if text = strings.ToValidUTF8(text, "?"); len(text) > limit {
		return strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
	}
	return text
}
