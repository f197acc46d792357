package execution

import "github.com/mobula-dev/mobula/nodemanager/node/kernel"

// A peer sends the same frames as a driver or a worker. But its node has already done part of the work for its own
// clients. This file names each rule that follows from that. [kernel.Session.ChecksAccessItself] is one more.

// sendsArgumentsItself reports whether the client sends the outcomes of its tasks' arguments without a request.
func sendsArgumentsItself(s *kernel.Session) bool { return s.Link != nil }

// countsItsOwnAttempts reports whether the client says how many attempts a task has had, and how many incarnations an
// actor has had. A peer may have tried them on other nodes before.
func countsItsOwnAttempts(s *kernel.Session) bool { return s.Link != nil }

// knowsWhatOutlivesDriver reports whether the client says which of its tasks outlive the driver. That depends on a
// task's parent, which only the node of the submitter knows.
func knowsWhatOutlivesDriver(s *kernel.Session) bool { return s.Link != nil }

// mayJoinTasks reports whether a submission may get the results of an earlier task with the same id. The task's owner
// decides that, so a task that a peer sends is always a new attempt.
func mayJoinTasks(s *kernel.Session) bool { return s.Link == nil }

// routesItsOwnCalls reports whether the client has chosen this node for its calls and kills of an actor, so that this
// node must not look for a route to that actor.
func routesItsOwnCalls(s *kernel.Session) bool { return s.Link != nil }

// hasTemplateLimit reports whether Limits.Templates applies to the client. A peer has no limit, because it registers
// the templates of all of its sessions and unfinished tasks.
func hasTemplateLimit(s *kernel.Session) bool { return s.Link == nil }

// hasSeparateTemplates reports whether the client must not share a template with this node's drivers and workers. The
// tasks of a peer are not forwarded again, so they need another class of the scheduler.
func hasSeparateTemplates(s *kernel.Session) bool { return s.Link != nil }

// checksCodeItself reports whether the client's own node computes the digest of an actor's code, and warns if an
// existing actor has other code.
func checksCodeItself(s *kernel.Session) bool { return s.Link != nil }

// isToldOfRefusal reports whether the client gets the reason why its session is refused. A node whose lease is over
// sends nothing to its peers.
func isToldOfRefusal(s *kernel.Session, sh *kernel.Shared) bool {
	return s.Link == nil || !kernel.LeaseIsOver(sh)
}
