package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// speculativeAttempts returns how many extra attempts the tasks of a valid template may have. The default of the job
// applies only to the tasks that can have them.
func speculativeAttempts(t *kernel.Template) int {
	switch {
	case t.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || whyNotTwice(t) != "":
		return 0
	case t.Options != nil && t.Options.SpeculativeAttempts != nil:
		return int(t.Options.GetSpeculativeAttempts())
	default:
		return int(t.Job.Budget.SpeculativeAttempts)
	}
}

// whyNotSpeculative says why the option speculative_attempts of a function cannot be honoured. It returns "" if it can,
// or is not set.
func whyNotSpeculative(t *kernel.Template) string {
	if why := whyNotTwice(t); why != "" && t.Options.GetSpeculativeAttempts() > 0 {
		return "speculative_attempts runs a task on two nodes at once, which is not possible because " + why
	}
	return ""
}

// whyNotTwice says why a function's tasks cannot run on two nodes at once. It returns "" if they can.
func whyNotTwice(t *kernel.Template) string {
	switch o := t.Options; {
	case t.Retries == 0:
		return "max_retries is 0, so the task must not run twice"
	case o.GetStreaming():
		return "the task is a stream, whose reader would get the items of different attempts"
	case t.GroupID() != nil:
		return "the task runs in a placement group, which has reserved its place"
	case o.GetSchedulingStrategy().GetNodeAffinity() != nil || WantedNodeIDs(t) != nil:
		return "the task names its node"
	default:
		return ""
	}
}
