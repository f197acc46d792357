package execution_test

import (
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestTheDriverIsToldOnceOfAFailedConstructor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor))
		wk := w.Worker()
		wk.Failed(wk.Executes(made))
		d.Failure(made, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		time.Sleep(2 * time.Second)
		n := nodetest.Expect[*mobulav1.Notice](d)
		if n.GetSource() != hex.EncodeToString(made.ID[:]) || !strings.Contains(n.GetLines()[0], "the user's error") {
			t.Errorf("the warning is %v", n)
		}
		time.Sleep(2 * time.Second)
		d.Silence()
	})
}
