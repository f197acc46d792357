package activity

import (
	"bytes"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// ArgumentsMax is how many inputs and how many consumers of a task are reported.
	ArgumentsMax = 32
	// argumentsKept is how many arguments of finished tasks a node remembers. They take 1.4 MB.
	argumentsKept = 16_384
)

// Argument is an object that a task had as an argument.
type Argument struct {
	Consumer id.Task
	Object   id.Object
	// Of is how many such arguments the consumer had.
	Of uint16
	// Pending means that the value was missing.
	Pending   bool
	SizeBytes uint64
	// ProducerFunction is empty if no task of this node has produced the object.
	ConsumerFunction, ProducerFunction string
}

// Input describes the argument to its consumer.
func (a *Argument) Input() *mobulav1.TaskArgument {
	row := &mobulav1.TaskArgument{
		ObjectId: bytes.Clone(a.Object[:]), Function: a.ProducerFunction, SizeBytes: a.SizeBytes, Pending: a.Pending,
	}
	if a.ProducerFunction != "" {
		row.TaskId = row.ObjectId[:id.TaskSize]
	}
	return row
}

// Arguments remembers the arguments of the most recently finished tasks.
type Arguments struct{ ring Ring[Argument] }

// NewArguments returns an empty memory of arguments.
func NewArguments() Arguments { return Arguments{NewRing[Argument](argumentsKept)} }

// Add remembers an argument of a finished task.
func (as *Arguments) Add(a Argument) { as.ring.Add(a) }

// Describe sets the inputs and the consumers of a task, as far as they are remembered.
func (as *Arguments) Describe(task id.Task, resp *mobulav1.GetTaskResponse) {
	inputs := 0
	for a := range as.ring.All() {
		if a.Consumer == task && len(resp.Inputs) < min(int(a.Of), ArgumentsMax) {
			resp.Inputs, inputs = append(resp.Inputs, a.Input()), int(a.Of)
		}
		switch {
		case a.Object.Task() != task:
		case len(resp.Consumers) == ArgumentsMax:
			resp.ConsumersOmitted++
		default:
			resp.Consumers = append(resp.Consumers, &mobulav1.TaskArgument{
				ObjectId:  bytes.Clone(a.Object[:]),
				TaskId:    bytes.Clone(a.Consumer[:]),
				Function:  a.ConsumerFunction,
				SizeBytes: a.SizeBytes,
			})
		}
	}
	resp.InputsOmitted = uint32(max(0, inputs-len(resp.Inputs)))
}
