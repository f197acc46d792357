package forward_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// If a caller heard of the death first, and both nodes were then lost, the control plane would still list the actor as
// alive.
func TestAnOwnerHearsOfADeathOnlyAfterItsCommit(t *testing.T) {
	t.Parallel()
	for name, outlivesHandles := range map[string]func(*mobulav1.Template){
		"named":    nodetest.Named("name", false),
		"detached": nodetest.Options(func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
				d := here.Driver()
				actor := d.Submit(d.Template(nodetest.AnActor, outlivesHandles, nodetest.Options(nodetest.FarActor)))
				host := there.Worker()
				host.Done(host.Executes(actor), "made")
				d.Result(actor, 0)
				synctest.Wait()
				commit := there.Control.HoldCommands()
				defer commit()
				host.Crash()
				synctest.Wait()
				call := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
				synctest.Wait()
				d.Silence()
				commit()
				d.Failure(call, nodetest.Died)
			})
		})
	}
}
