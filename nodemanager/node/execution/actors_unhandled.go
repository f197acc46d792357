package execution

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// constructorReportDelay is the time in which a program may call a dead actor and read why its constructor has failed.
const constructorReportDelay = time.Second

// libraryPrefix begins the class names of the libraries' own actors. The libraries report their failures themselves.
const libraryPrefix = "mobula."

// reportFailedConstructor tells the driver if an actor that this node owns has died in its constructor. The warning
// names the actor as its source, so that a driver that has read the error can drop it. If another process has called
// the dead actor, that process has the error, and reports it unless it reads it.
func reportFailedConstructor(loop *kernel.Loop, a *kernel.Actor, death *mobulav1.ErrorValue) {
	if !diedInConstructor(a, death) || a.Creation.ForwardedHere() ||
		!errorvalue.IsUnexpected(a.DeathError(mobulav1.Execution_EXECUTION_FAILED)) ||
		a.Template.Options.GetReplace() && a.Incarnation() == 1 || // The creator waits for the outcome.
		strings.HasPrefix(a.Template.Name, libraryPrefix) {
		return
	}
	text := fmt.Sprintf("the constructor of actor %s has failed, so the actor is dead: %s\n%s", a, death.GetMessage(),
		cmp.Or(death.GetStack(), death.GetCause().GetStack()))
	warning := &mobulav1.Notice{
		Kind:   mobulav1.Notice_KIND_WARNING,
		Source: hex.EncodeToString(a.ID[:]),
		Lines:  strings.Split(strings.TrimSpace(text), "\n"),
	}
	time.AfterFunc(constructorReportDelay, func() {
		loop.Locked(func() {
			if !a.DeathDelivered && a.Job.Driver != nil {
				loop.Send(a.Job.Driver, mobulav1.FrameKind_FRAME_KIND_NOTICE, warning)
			}
		})
	})
}

// diedInConstructor reports whether an actor's last constructor has failed, crashed, or could not be started.
func diedInConstructor(a *kernel.Actor, death *mobulav1.ErrorValue) bool {
	if death.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ACTOR_PROCESS_DIED {
		return death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED
	}
	created := a.Creation.Object().Value()
	return created == nil || created.Failed || a.CreationTask() != &a.Creation.Task
}
