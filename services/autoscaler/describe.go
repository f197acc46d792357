package autoscaler

import (
	"fmt"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// actionsDescribed is how many of the latest actions Describe lists.
const actionsDescribed = 5

// Line is one fact about an autoscaler. Its text may contain what users have written, and is not made safe for a
// terminal.
type Line struct{ Topic, Text string }

// Describe says what an autoscaler is doing and why. It returns nothing for a nil status.
func Describe(s *mobulav1.AutoscalerStatus, now time.Time) []Line {
	if s == nil {
		return nil
	}
	lines := []Line{{"autoscaler", describeState(s, now)}}
	if !IsRunning(s) {
		return lines
	}
	for _, g := range s.GetGroups() {
		lines = append(lines, Line{"group", fmt.Sprintf("%s: %d running (%d idle), %d starting, %d leaving; "+
			"%d to %d nodes with {%s}",
			g.GetName(), g.GetRunning(), g.GetIdle(), g.GetStarting(), g.GetLeaving(), g.GetMin(),
			g.GetMax(), g.GetResources())})
	}
	for _, d := range s.GetDemands() {
		lines = append(lines, Line{"demand", d.GetDemand() + ": " + d.GetOutlook()})
	}
	for _, p := range s.GetProblems() {
		lines = append(lines, Line{"problem", p})
	}
	for _, a := range s.GetActions()[:min(len(s.GetActions()), actionsDescribed)] {
		lines = append(lines, Line{"action", since(a.GetUnixNs(), now) + " ago: " + a.GetText()})
	}
	return lines
}

func describeState(s *mobulav1.AutoscalerStatus, now time.Time) string {
	switch s.GetState() {
	case mobulav1.AutoscalerStatus_STATE_RUNNING:
		return "running, with the " + s.GetProvider() + " provider"
	case mobulav1.AutoscalerStatus_STATE_STOPPED:
		return "stopped " + since(s.GetUpdatedUnixNs(), now) + " ago, so no node is added or removed"
	default:
		return "has not reported for " + since(s.GetUpdatedUnixNs(), now) + ", so no node is added or removed"
	}
}

func since(unixNs int64, now time.Time) string {
	return max(0, now.Sub(time.Unix(0, unixNs))).Round(time.Second).String()
}

// LacksResources reports whether a step of an explanation waits for something that more nodes could provide.
func LacksResources(step *mobulav1.ExplanationStep) bool {
	r := step.GetReason()
	return r == mobulav1.WaitReason_WAIT_REASON_RESOURCES || r == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE ||
		r == mobulav1.WaitReason_WAIT_REASON_PLACEMENT_GROUP
}

// Explain says what the autoscaler does about the demand that has the resources of some steps. It returns nothing if
// there is no autoscaler.
func Explain(steps []*mobulav1.ExplanationStep, waiting *mobulav1.GetWaitingResponse) (sentences []string) {
	s := waiting.GetAutoscaler()
	if s == nil {
		return nil
	}
	if !IsRunning(s) {
		return []string{describeState(s, time.Unix(0, waiting.GetUnixNs()))}
	}
	for _, d := range s.GetDemands() {
		concerns := func(step *mobulav1.ExplanationStep) bool {
			if inGroup := step.GetReason() == mobulav1.WaitReason_WAIT_REASON_PLACEMENT_GROUP; inGroup ||
				d.GetPlacementGroup() {
				return inGroup && d.GetPlacementGroup()
			}
			return LacksResources(step) &&
				slices.ContainsFunc(waiting.GetGroups(), func(g *mobulav1.WaitingGroup) bool {
					return g.GetFunction() == step.GetFunction() && maps.Equal(g.GetResources(), d.GetResources())
				})
		}
		if !d.GetRequested() && slices.ContainsFunc(steps, concerns) {
			sentences = append(sentences, d.GetDemand()+": "+d.GetOutlook())
		}
	}
	return append(sentences, s.GetProblems()...)
}
