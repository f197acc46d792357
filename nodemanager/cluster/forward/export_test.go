package forward

import (
	"iter"
	"maps"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

const LocalityMinBytes = localityMinBytes

// ForwardedCount returns how many tasks were sent on a link and lack a result.
func ForwardedCount(l *kernel.Link) int { return len(forwardingOf(l).forwarded) }

// ExpectAnotherResult makes a link accept one more result of a forwarded task.
func ExpectAnotherResult(l *kernel.Link, t *kernel.Task) { forwardingOf(l).forwarded[t.Run].left++ }

// NumberAt returns the number under which the peer of a link knows a template.
func NumberAt(l *kernel.Link, t *kernel.Template) uint32 { return forwardingOf(l).numbers[t] }

// Offered yields the templates for which this node reports its capacity to the peer of a link.
func Offered(l *kernel.Link) iter.Seq[*kernel.Template] { return maps.Keys(forwardingOf(l).offered) }

func EndOffer(l *kernel.Link, t *kernel.Template) { forwardingOf(l).endOffer(t) }

type Capacity = remoteCapacity

// Capacities returns what this node knows about the capacity of the peer of a link.
func Capacities(l *kernel.Link) map[*kernel.Template]*Capacity { return forwardingOf(l).capacity }

func (p *Capacity) Taken() uint32         { return p.taken }
func (p *Capacity) Asked() bool           { return p.asked }
func (p *Capacity) Declined() bool        { return p.declined }
func (p *Capacity) NextRequest() int64    { return p.next }
func (p *Capacity) AwaitReport()          { p.onRequested(0) }
func (p *Capacity) SetTotal(total uint32) { p.total = total }

// AllowIdleSearch ends the pause after a search that has found no idle node.
func AllowIdleSearch(t *kernel.Template) { searchOf(t).nextIdleSearch = 0 }

// RefusalsExpired returns how often the refusals of a template have expired.
func RefusalsExpired(t *kernel.Template) int { return searchOf(t).refusals.expired }

func (sb *Spillback) OnRecall(s *kernel.Session, t *kernel.Template) { sb.decliner.onRecall(s, t) }

func (al *ActorLocator) Forget(aid id.Actor) { al.forget(aid) }

func (cr *CallRouter) ConfirmKill(j *kernel.Job, l *kernel.Link, aid id.Actor, m *mobulav1.KillActor) {
	cr.confirmKill(j, l, aid, m)
}

// SearchMisses returns how many searches in a row have found no node for a template.
func SearchMisses(t *kernel.Template) int { return searchOf(t).selection.misses }

// FindNoNode handles the control plane's answer that no node can run a task of a template.
func (sb *Spillback) FindNoNode(t *kernel.Template) { sb.onNodesSelected(t, 1, nil, true) }

// HeardAt returns when the peer of a link has last sent a result or a capacity report.
func HeardAt(l *kernel.Link) int64 { return forwardingOf(l).heardAt }

// TargetGone handles the answer that a node is dead, to a request of the time asked.
func (sb *Spillback) TargetGone(j *kernel.Job, node id.Node, asked int64) {
	sb.targetGone(j, &kernel.NoNodeError{Node: node}, asked)
}

func (sb *Spillback) Reroute(t *kernel.Template) { sb.reroute(t) }
