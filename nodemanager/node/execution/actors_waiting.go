package execution

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// replaceIfWaiting gives the code of the creation a to the holder of its name, if that actor waits for a node. Nobody
// can get a handle of such an actor, and no node may be able to run its code. The creation then claims the name again,
// and finds the new code. For any other holder, replaceIfWaiting calls otherwise. late is the timer of the claim.
func (at *ActorTable) replaceIfWaiting(a *kernel.Actor, holder id.Actor, late *time.Timer, otherwise func()) {
	replaced := func(e *mobulav1.ErrorValue) {
		switch {
		case a.Creation.Done():
		case e != nil:
			at.tasks.Fail(a.Creation, e)
		default:
			at.claimName(a)
		}
	}
	at.Loop.GoBackground(func() {
		ctx, cancel := context.WithTimeout(at.Ctx, at.Limits.Answer)
		defer cancel()
		record, _ := kernel.ReadActor(ctx, at.Shared, holder) // After an error, the claim is repeated.
		at.Loop.Locked(func() {
			switch otherClass := checkClass(a, record.GetClass()); {
			case at.Loop.Closing() || a.Creation.Done():
			case !record.GetWaiting():
				otherwise()
			case otherClass != nil:
				late.Stop()
				replaced(otherClass)
			case at.Cluster.Actors.Replace(a, holder, replaced):
				late.Stop()
				a.NoteReplacing()
			default:
				otherwise()
			}
		})
	})
}
