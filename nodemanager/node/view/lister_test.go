package view_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The scan finishes only after another goroutine has taken the lock, so the test hangs if the scan never releases it.
func TestALiveActorIsListedAsDetachedIfItIs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Submit(d.Template(nodetest.AnActor, func(m *mobulav1.Template) {
			m.Options.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED
		}))
		wait.UntilMet(t, func() string {
			r, err := w.State().ListActors(t.Context(), &mobulav1.ListActorsRequest{})
			if len(r.GetActors()) != 1 || !r.GetActors()[0].GetRecord().GetDetached() {
				return fmt.Sprintf("the actors are %v, %v", r, err)
			}
			return ""
		})
	})
}

func TestObjectsAreListedLargestFirstAndCounted(t *testing.T) {
	t.Parallel()
	n := nodetest.BareNode()
	driver := &kernel.Session{PID: 42}
	n.Loop.AddSession(driver)
	j := &kernel.Job{ID: id.Job{1}}
	const count = 3*kernel.ScanPiece + 1
	for i := range count {
		p := &kernel.Put{Job: j, From: driver}
		p.Object.Producer = p
		var oid id.Object
		binary.BigEndian.PutUint32(oid[:], uint32(i))
		if err := n.Dir.Create(&p.Object, oid); err != nil {
			t.Fatal(err)
		}
		n.Dir.Hold(&p.Object, driver.ID)
		if i > 0 { // the first stays pending
			n.Dir.Resolve(&p.Object, &ownership.Value{Size: uint64(i)})
		}
	}
	s := stateapi.New(stateapi.Config{})
	n.AttachState(s)
	r, err := s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{Limit: 3})
	if err != nil {
		t.Fatal(err)
	}
	if r.GetTotal() != count || len(r.GetObjects()) != 3 {
		t.Fatalf("%d of %d rows, want 3 of %d", len(r.GetObjects()), r.GetTotal(), count)
	}
	for i, o := range r.GetObjects() {
		if o.GetSizeBytes() != uint64(count-1-i) || !bytes.Equal(o.GetJobId(), j.ID[:]) ||
			o.GetHolders()[0].GetPid() != 42 {
			t.Errorf("row %d: %v", i, o)
		}
	}
	r, err = s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{State: mobulav1.ObjectState_OBJECT_STATE_PENDING})
	if err != nil || r.GetTotal() != 1 {
		t.Errorf("pending: %v, %v", r, err)
	}
	r, err = s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{MinSizeBytes: count - 2, JobId: j.ID[:]})
	if err != nil || r.GetTotal() != 2 {
		t.Errorf("large: %v, %v", r, err)
	}
	r, err = s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{JobId: make([]byte, 16)})
	if err != nil || r.GetTotal() != 0 {
		t.Errorf("another job's: %v, %v", r, err)
	}
}

func TestFinishedTasksAreListedAfterTheirResultsAreReleased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		state := stateapi.New(stateapi.Config{})
		w.N.AttachState(state)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		good := d.Submit(f)
		wk := w.Worker()
		wk.Done(wk.Executes(good), "good")
		d.Result(good, 0)
		bad := d.Submit(f)
		wk.Failed(wk.Executes(bad))
		d.Failure(bad, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		hidden := d.Submit(d.Template(nodetest.AFunction,
			nodetest.Options(func(o *mobulav1.Options) { o.NoTaskEvents = true })))
		wk.Done(wk.Executes(hidden), "hidden")
		d.Result(hidden, 0)
		d.Release(good.Object(0), bad.Object(0), hidden.Object(0))
		waits := d.Submit(f)
		wk.Execute()
		r, err := state.ListTasks(t.Context(), &mobulav1.ListTasksRequest{})
		if err != nil || len(r.GetTasks()) != 3 || r.GetTotal() != 3 {
			t.Fatal(r, err)
		}
		for _, row := range r.GetTasks() {
			var want mobulav1.TaskState
			switch id.Task(row.GetTaskId()) {
			case good.ID:
				want = mobulav1.TaskState_TASK_STATE_FINISHED
			case bad.ID:
				want = mobulav1.TaskState_TASK_STATE_FAILED
			case waits.ID:
				want = mobulav1.TaskState_TASK_STATE_RUNNING
			}
			ended := want != mobulav1.TaskState_TASK_STATE_RUNNING
			if row.GetState() != want || ended != (row.GetEndedUnixNs() > 0) ||
				row.GetBegunUnixNs() == 0 || row.GetPid() == 0 {
				t.Error(row)
			}
		}
	})
}

func TestActorsThatWaitForEachOtherAreExplainedAsADeadlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		own := nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
		actor, m := d.Template(nodetest.AnActor, own), d.Template(nodetest.AMethod)
		made, other := d.Submit(actor), d.Submit(actor)
		w1 := w.Worker()
		w1.Done(w1.Executes(made), "made")
		d.Result(made, 0)
		w2 := w.Worker()
		w2.Done(w2.Executes(other), "other")
		d.Result(other, 0)
		a, b, c := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(other)), d.Submit(m, nodetest.On(made))
		ea, eb := w1.Executes(a), w2.Executes(b)
		w1.Executes(c) // behind a, in the same process
		ob, oc := b.Object(0), c.Object(0)
		w1.Send(&mobulav1.Get{ObjectIds: ob[:]}, nodetest.Blocked(ea))
		w2.Send(&mobulav1.Get{ObjectIds: oc[:]}, nodetest.Blocked(eb))
		w1.Silence()
		w2.Silence()
		s := stateapi.New(stateapi.Config{})
		w.N.AttachState(s)
		oa := a.Object(0)
		r, err := s.Explain(t.Context(), &mobulav1.ExplainRequest{Id: oa[:]})
		if err != nil {
			t.Fatal(err)
		}
		if lines := strings.Split(r.GetText(), "\n"); len(lines) != 8 ||
			!strings.Contains(lines[0], "waits in a get") ||
			!strings.Contains(lines[1], "waits in a get") ||
			!strings.Contains(lines[2], "for its turn at actor") || !strings.Contains(lines[3], "deadlock") ||
			!strings.Contains(lines[4], "deadlock: 3 calls wait for each other") {
			t.Errorf("%s", r.GetText())
		}
	})
}
