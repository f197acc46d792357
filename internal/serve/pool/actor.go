package pool

import (
	"errors"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// callError matches *mobula.Error. Importing that package would link a node into this one.
type callError interface {
	error
	MobulaErrorValue() *mobulav1.ErrorValue
}

// OutcomeOf classifies the error of an actor call.
func OutcomeOf(err error) Outcome {
	e, ok := errors.AsType[callError](err)
	if !ok {
		return Alive
	}
	switch v := e.MobulaErrorValue(); {
	case v.GetKind() != mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED &&
		v.GetKind() != mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE:
		return Alive
	case v.GetExecution() == mobulav1.Execution_EXECUTION_NOT_EXECUTED:
		return Missed
	default:
		return Died
	}
}
