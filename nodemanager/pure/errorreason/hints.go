package errorreason

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// SetCallRetries is the hint for an interrupted call whose max_task_retries is 0.
	SetCallRetries = "max_task_retries lets such calls run again, at least once"
	// FinishDrain is the hint for work that was lost with a node that was draining.
	FinishDrain = "the node was stopped during its drain, so give a drain more time before you force it"
)

// Hint returns the hint of an error that has a cause. If the cause is the loss of a node, the advice on that loss comes
// first.
func Hint(cause *mobulav1.ErrorValue, own string) string {
	switch {
	case cause.GetKind() != mobulav1.ErrorKind_ERROR_KIND_NODE_LOST || cause.GetHint() != FinishDrain:
		return own
	case own == "":
		return FinishDrain
	default:
		return FinishDrain + "; " + own
	}
}

// RestartsHint returns the hint for an actor that was not restarted. It is empty if the actor's max_restarts is not the
// reason.
func RestartsHint(maxRestarts int32, usedUp bool) string {
	switch {
	case maxRestarts == 0:
		return "set max_restarts to restart an actor after such a death"
	case usedUp:
		return fmt.Sprintf("it has no restarts left, because its max_restarts is %d", maxRestarts)
	default:
		return ""
	}
}
