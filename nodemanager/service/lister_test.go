package service

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The scan finishes only after another goroutine has taken the lock, so the test hangs if the scan never releases it.
func TestALiveActorIsListedAsDetachedIfItIs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		d.submit(d.template(anActor, func(m *mobulav1.Template) {
			m.Options.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED
		}))
		wait.UntilMet(t, func() string {
			r, err := w.state().ListActors(t.Context(), &mobulav1.ListActorsRequest{})
			if len(r.GetActors()) != 1 || !r.GetActors()[0].GetRecord().GetDetached() {
				return fmt.Sprintf("the actors are %v, %v", r, err)
			}
			return ""
		})
	})
}

func TestScanReleasesTheLock(t *testing.T) {
	t.Parallel()
	n := bareNode()
	had := false // guarded by the node's lock
	started := make(chan struct{})
	go func() {
		<-started
		n.loop.mu.Lock()
		defer n.loop.mu.Unlock()
		had = true
	}()
	var once bool
	endless := func(yield func(int) bool) {
		for i := 0; !had; i++ {
			if !yield(i) {
				return
			}
		}
	}
	err := scan(t.Context(), n.loop, endless, 8, func(int) {
		if !once {
			once = true
			close(started)
		}
	}, nil)
	if err != nil {
		t.Error(err)
	}
}

func TestScanStopsWhenItsContextIsDone(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var endless iter.Seq[int] = func(yield func(int) bool) {
		for yield(0) {
			continue
		}
	}
	n := bareNode()
	if err := scan(ctx, n.loop, endless, 8, func(int) { cancel() }, nil); status.Code(err) != codes.Canceled {
		t.Errorf("error %v", err)
	}
	if !n.loop.mu.TryLock() {
		t.Error("the lock is still held")
	}
}

func TestObjectsAreListedLargestFirstAndCounted(t *testing.T) {
	t.Parallel()
	n := bareNode()
	n.loop.sessions[7] = &session{id: 7, pid: 42}
	j := &job{id: id.Job{1}}
	const count = 3*scanPiece + 1
	for i := range count {
		p := &put{job: j, from: n.loop.sessions[7]}
		p.object.Producer = p
		var oid id.Object
		binary.BigEndian.PutUint32(oid[:], uint32(i))
		if err := n.dir.Create(&p.object, oid); err != nil {
			t.Fatal(err)
		}
		n.dir.Hold(&p.object, 7)
		if i > 0 { // the first stays pending
			n.dir.Resolve(&p.object, &ownership.Value{Size: uint64(i)})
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
		if o.GetSizeBytes() != uint64(count-1-i) || !bytes.Equal(o.GetJobId(), j.id[:]) ||
			o.GetHolders()[0].GetPid() != 42 {
			t.Errorf("row %d: %v", i, o)
		}
	}
	r, err = s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{State: mobulav1.ObjectState_OBJECT_STATE_PENDING})
	if err != nil || r.GetTotal() != 1 {
		t.Errorf("pending: %v, %v", r, err)
	}
	r, err = s.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{MinSizeBytes: count - 2, JobId: j.id[:]})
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
		w := open(t)
		state := stateapi.New(stateapi.Config{})
		w.n.AttachState(state)
		d := w.driver()
		f := d.template(aFunction)
		good := d.submit(f)
		wk := w.worker()
		wk.done(wk.executes(good), "good")
		d.result(good, 0)
		bad := d.submit(f)
		wk.failed(wk.executes(bad))
		d.failure(bad, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		hidden := d.submit(d.template(aFunction, options(func(o *mobulav1.Options) { o.NoTaskEvents = true })))
		wk.done(wk.executes(hidden), "hidden")
		d.result(hidden, 0)
		d.release(good.object(0), bad.object(0), hidden.object(0))
		waits := d.submit(f)
		wk.execute()
		r, err := state.ListTasks(t.Context(), &mobulav1.ListTasksRequest{})
		if err != nil || len(r.GetTasks()) != 3 || r.GetTotal() != 3 {
			t.Fatal(r, err)
		}
		for _, row := range r.GetTasks() {
			var want mobulav1.TaskState
			switch id.Task(row.GetTaskId()) {
			case good.id:
				want = mobulav1.TaskState_TASK_STATE_FINISHED
			case bad.id:
				want = mobulav1.TaskState_TASK_STATE_FAILED
			case waits.id:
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
		w := open(t)
		d := w.driver()
		own := options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
		actor, m := d.template(anActor, own), d.template(aMethod)
		made, other := d.submit(actor), d.submit(actor)
		w1 := w.worker()
		w1.done(w1.executes(made), "made")
		d.result(made, 0)
		w2 := w.worker()
		w2.done(w2.executes(other), "other")
		d.result(other, 0)
		a, b, c := d.submit(m, on(made)), d.submit(m, on(other)), d.submit(m, on(made))
		ea, eb := w1.executes(a), w2.executes(b)
		w1.executes(c) // behind a, in the same process
		ob, oc := b.object(0), c.object(0)
		w1.send(&mobulav1.Get{ObjectIds: ob[:]}, blocked(ea))
		w2.send(&mobulav1.Get{ObjectIds: oc[:]}, blocked(eb))
		w1.silence()
		w2.silence()
		s := stateapi.New(stateapi.Config{})
		w.n.AttachState(s)
		oa := a.object(0)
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
