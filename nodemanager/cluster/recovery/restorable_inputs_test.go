package recovery_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// largeCode has three parts.
var largeCode = bytes.Repeat([]byte("the code of a class "), 30_000)

// waitingJob is the job of the waiting actors.
var waitingJob = id.Job{7}

// restartedControl is the control plane of a cluster that has started again: every actor that it has not created is
// waiting, and its job is open. It also deletes keys.
type restartedControl struct{ *nodetest.Control }

// GetRecords implements mobulav1.ControlPlaneServiceClient.
func (c restartedControl) GetRecords(
	ctx context.Context, r *mobulav1.GetRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	resp, err := c.Control.GetRecords(ctx, r)
	if key := r.GetKeys()[0]; err == nil && key.GetTable() == mobulav1.Table_TABLE_ACTORS {
		record := &mobulav1.ActorRecord{
			ActorId: key.GetId(), JobId: waitingJob[:], Status: mobulav1.ActorStatus_ACTOR_STATUS_DEAD, Waiting: true,
		}
		c.Locked(func() {
			if created := c.Actors[string(key.GetId())]; created != nil {
				record.Status, record.Waiting = created.GetStatus(), false
			}
		})
		resp.Records[0].Kind = &mobulav1.Record_Actor{Actor: record}
	} else if err == nil && key.GetTable() == mobulav1.Table_TABLE_JOBS && id.Job(key.GetId()) == waitingJob {
		resp.Records[0].Kind = &mobulav1.Record_Job{
			Job: &mobulav1.JobRecord{JobId: key.GetId(), Status: mobulav1.JobStatus_JOB_STATUS_FAILED, Open: true},
		}
	}
	return resp, err
}

// ApplyCommands implements mobulav1.ControlPlaneServiceClient.
func (c restartedControl) ApplyCommands(
	ctx context.Context, r *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption,
) (*mobulav1.ApplyCommandsResponse, error) {
	resp, err := c.Control.ApplyCommands(ctx, r)
	c.Locked(func() {
		for _, command := range r.GetBatch().GetCommands() {
			delete(c.Keys, command.GetDeleteKey().GetNamespace()+"\x00"+command.GetDeleteKey().GetKey())
		}
	})
	return resp, err
}

// openWithKeys starts a persistent node whose control plane has the keys, and offers it the actors that have a spec.
func openWithKeys(t *testing.T, keys ...*mobulav1.KeyRecord) *nodetest.World {
	t.Helper()
	return nodetest.Open(t, persistent, func(cfg *kernel.Config) {
		c, _ := cfg.ControlPlane.(*nodetest.Control)
		for _, key := range keys {
			c.Keys[key.GetNamespace()+"\x00"+key.GetKey()] = key
			if aid, err := id.Parse[id.Actor](key.GetKey()); err == nil &&
				key.GetNamespace() == keyspace.RestorableActors {
				c.Effects <- &mobulav1.Effect{Kind: &mobulav1.Effect_PlaceActor{PlaceActor: aid[:]}}
			}
		}
		cfg.ControlPlane = restartedControl{c}
	})
}

// classWith starts a driver, and registers a restorable class whose code is stored.
func classWith(w *nodetest.World, code []byte) (d *nodetest.Peer, class uint32) {
	// A restart needs an interpreter that exists.
	d = w.Driver(nodetest.InPythonHello, func(h *mobulav1.Hello) { h.WorkerArgs = []string{"/bin/sh"} })
	oid := d.Put(d.Write(code))
	class = d.Template(nodetest.AnActor, restorableActor, func(m *mobulav1.Template) { m.Definition = oid[:] })
	return d, class
}

func keysIn(w *nodetest.World, namespace string) []*mobulav1.KeyRecord {
	w.T.Helper()
	if err := w.N.Recorder.Flush(w.T.Context()); err != nil {
		w.T.Fatal(err)
	}
	keys, err := kernel.KeysOf(w.T.Context(), w.N.Shared, namespace, true)
	if err != nil {
		w.T.Fatal(err)
	}
	return keys
}

func restorableKeys(w *nodetest.World) []*mobulav1.KeyRecord {
	return slices.Concat(keysIn(w, keyspace.RestorableActors), keysIn(w, keyspace.Snapshots),
		keysIn(w, keyspace.Uploads))
}

// awaitCodeKeys deletes the code that no spec needs, until the control plane has that many keys of code.
func awaitCodeKeys(w *nodetest.World, want int) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		if err := w.N.RestorableFiles.Collect(w.T.Context(), time.Time{}); err != nil {
			return err.Error()
		}
		if got := len(keysIn(w, keyspace.Snapshots)); got != want {
			return fmt.Sprintf("the code has %d keys, want %d", got, want)
		}
		return ""
	})
}

// readingWorker starts a worker whose constructor may have large arguments.
func readingWorker(w *nodetest.World) *nodetest.Peer {
	wk := w.PythonWorker()
	wk.Ignore(mobulav1.FrameKind_FRAME_KIND_SEGMENT)
	return wk
}

// restarts completes the constructor of a restarted actor. It returns the id of the actor's code, and the value that
// the worker gets for it.
func restarts(w *nodetest.World) (id.Object, *mobulav1.Value) {
	w.T.Helper()
	wk := readingWorker(w)
	e := wk.Execute()
	oid := id.Object(wk.Known[e.GetTemplate()].GetDefinition())
	wait.UntilMet(w.T, func() (unmet string) {
		w.Locked(func(n *nodetest.Node) {
			if n.Dir.Lookup(oid).Value() == nil {
				unmet = "the code is pending"
			}
		})
		return unmet
	})
	v := new(mobulav1.Value)
	// The caller checks the value.
	w.Locked(func(n *nodetest.Node) { _ = v.UnmarshalVT(n.Dir.Lookup(oid).Value().Encoded) })
	wk.Done(e, "made")
	wk.Silence()
	return oid, v
}

func hasValue(w *nodetest.World, oid id.Object, want []byte) {
	w.T.Helper()
	if got, err := w.N.All.Recovery.Restorable.ReadInput(w.T.Context(), oid); err != nil || !bytes.Equal(got, want) {
		w.T.Errorf("the restarted actor has another input, of %d bytes; error %v", len(got), err)
	}
}

// storedActors creates actors of one class with large code, and returns the keys that the control plane then has.
func storedActors(t *testing.T, count int) (*nodetest.World, *nodetest.Peer, []nodetest.Call) {
	t.Helper()
	w := openWithKeys(t)
	d, class := classWith(w, largeCode)
	var actors []nodetest.Call
	for range count {
		actor := d.Submit(class)
		wk := w.PythonWorker()
		e := wk.Executes(actor)
		awaitCodeKeys(w, 4)
		wk.Done(e, "made")
		d.Result(actor, 0)
		actors = append(actors, actor)
	}
	return w, d, actors
}

func TestActorsOfOneClassShareTheirLargeCodeUntilTheLastIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, actors := storedActors(t, 2)
		if parts := w.Control.Sent(func(c *mobulav1.Command) bool {
			return c.GetPutKey().GetNamespace() == keyspace.Snapshots && strings.Contains(c.GetPutKey().GetKey(), "/")
		}); len(parts) != 3 {
			t.Errorf("%d parts were written, want 3", len(parts))
		}

		next := openWithKeys(t, restorableKeys(w)...)
		first, _ := restarts(next)
		hasValue(next, first, largeCode)
		wait.UntilMet(t, func() (unmet string) {
			next.Locked(func(n *nodetest.Node) {
				for _, actor := range actors {
					if a := n.Actors.Get(actor.ID); a == nil || a.Template.Code.ID != first {
						unmet = "an actor has not restarted with the code that is loaded already"
					}
				}
			})
			return unmet
		})
		again := openWithKeys(t, restorableKeys(next)...) // The new owner has stored the specs again.
		oid, _ := restarts(again)
		hasValue(again, oid, largeCode)

		for i, left := range []int{4, 0} {
			d.Send(&mobulav1.KillActor{ActorId: actors[i].ID[:], NoRestart: true})
			d.Silence()
			awaitCodeKeys(w, left)
		}
	})
}

func TestAConstructorWaitsForTheLastPartOfItsCode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openWithKeys(t)
		d, class := classWith(w, largeCode)
		wk := w.PythonWorker()
		release := w.Control.Hold()
		actor := d.Submit(class)
		d.Silence()
		wk.Silence()
		release()
		wk.Executes(actor)
		if keys := keysIn(w, keyspace.Snapshots); len(keys) != 4 {
			t.Errorf("when the constructor starts, the code has %d keys", len(keys))
		}
	})
}

func TestCodeThatIsBeingStoredIsDeletedOnlyIfItsNodeIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := storedActors(t, 1)
		var written []*mobulav1.KeyRecord
		live, lost := id.Node{0xa1}, id.Node{0xa2}
		// The reservation, the parts and the index.
		for _, c := range w.Control.Sent(func(c *mobulav1.Command) bool { return c.GetPutKey() != nil })[:5] {
			written = append(written, &mobulav1.KeyRecord{
				Namespace: c.GetPutKey().GetNamespace(),
				Key:       c.GetPutKey().GetKey(),
				Value:     c.GetPutKey().GetValue(),
				Version:   1,
			})
			for writer, want := range map[id.Node]int{live: len(written), lost: 0} {
				written[0].Value = kernel.MustEncode(&mobulav1.NodeRef{NodeId: writer[:], Epoch: 1})
				next := openWithKeys(t, written...)
				next.Control.Locked(func() { next.Control.Others = []id.Node{live} })
				if err := next.N.RestorableFiles.Collect(t.Context(), time.Time{}); err != nil {
					t.Fatal(err)
				}
				if left := restorableKeys(next); len(left) != want {
					t.Errorf("after write %d of node %v, %d keys are left", len(written), writer, len(left))
				}
			}
		}
	})
}

// Nodes have written such a spec in formats 2 and 3, before they stored the code.
func TestAnIncompleteSpecIsDeletedWithItsCode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		keys, spec := sampleKeys(t, 3), new(mobulav1.DetachedActor)
		if err := spec.UnmarshalVT(keys[0].GetValue()); err != nil {
			t.Fatal(err)
		}
		keys[0].Value = kernel.MustEncode(&mobulav1.DetachedActor{Version: 3, Code: spec.GetCode()})
		w := openWithKeys(t, keys...)
		awaitCodeKeys(w, 0)
		if left := restorableKeys(w); len(left) > 0 {
			t.Errorf("%d keys are left", len(left))
		}
	})
}

func TestAnActorWhoseCodeIsNotStoredRunsAndItsCreatorIsWarnedOnce(t *testing.T) {
	t.Parallel()
	for reason, prepare := range map[string]func(*nodetest.Control) []byte{
		"more than 32 MiB": func(*nodetest.Control) []byte { return make([]byte, recovery.StoredSnapshotMax+1) },
		"there is no room": func(c *nodetest.Control) []byte { c.Full = true; return largeCode },
		"more than 128 MiB": func(c *nodetest.Control) []byte {
			for i := range recovery.StoredPartsMax - 2 {
				key := fmt.Sprint("earlier/digest/", i)
				c.Keys[keyspace.Snapshots+"\x00"+key] = &mobulav1.KeyRecord{Namespace: keyspace.Snapshots, Key: key}
			}
			return largeCode
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := openWithKeys(t)
				var code []byte
				w.Control.Locked(func() { code = prepare(w.Control) })
				d, class := classWith(w, code)
				actor := d.Submit(class)
				warnedOf(d, reason)
				w.PythonWorker().Resumes(actor)
				d.Result(actor, 0)
				d.Silence()
				if specs := keysIn(w, keyspace.RestorableActors); len(specs) > 0 {
					t.Errorf("the actor has a spec")
				}
			})
		})
	}
}

// largeArgument has two parts.
var largeArgument = bytes.Repeat([]byte("an argument "), 30_000)

// restartsWithArguments completes the constructor of a restarted actor, which must have largeCode, and largeArgument
// twice.
func restartsWithArguments(w *nodetest.World) {
	w.T.Helper()
	code, _ := restarts(w)
	hasValue(w, code, largeCode)
	var arguments []id.Object
	w.Locked(func(n *nodetest.Node) {
		for a := range n.Actors.Values() {
			for _, o := range a.Spec.Refs[:a.Spec.Args] {
				arguments = append(arguments, o.ID)
			}
		}
	})
	if len(arguments) != 2 {
		w.T.Fatalf("the restarted actor has %d arguments", len(arguments))
	}
	for _, oid := range arguments {
		hasValue(w, oid, largeArgument)
	}
}

func TestLargeArgumentsAreStoredBeforeTheConstructorRunsAndUntilTheActorIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openWithKeys(t)
		d, class := classWith(w, largeCode)
		argument := d.Put(d.Write(largeArgument))
		actor := d.Submit(class, nodetest.Refs(argument, argument))
		readingWorker(w).Executes(actor)
		keys := restorableKeys(w)
		if len(keys) != 1+4+3 {
			t.Errorf("there are %d keys, want a spec, and the parts and the index of each input", len(keys))
		}
		next := openWithKeys(t, keys...)
		restartsWithArguments(next)
		awaitCodeKeys(next, 4+3)
		restartsWithArguments(openWithKeys(t, restorableKeys(next)...)) // The new owner has stored the spec again.

		d.Send(&mobulav1.KillActor{ActorId: actor.ID[:], NoRestart: true})
		d.Outcome(actor)
		awaitCodeKeys(w, 0)
	})
}

func TestArgumentsLeaveRoomForCode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openWithKeys(t)
		w.Control.Locked(func() {
			for i := range recovery.ArgumentPartsMax - 1 {
				key := fmt.Sprint("argument-earlier/digest/", i)
				w.Control.Keys[keyspace.Snapshots+"\x00"+key] = &mobulav1.KeyRecord{
					Namespace: keyspace.Snapshots, Key: key,
				}
			}
		})
		d, class := classWith(w, largeCode)
		refused := d.Submit(class, nodetest.Refs(d.Put(d.Write(largeArgument))))
		warnedOf(d, "the arguments of all detached actors would take more than 64 MiB")
		wk := readingWorker(w)
		wk.Done(wk.Executes(refused), "made")
		d.Result(refused, 0)
		stored := d.Submit(class)
		w.PythonWorker().Executes(stored)
		if specs := keysIn(w, keyspace.RestorableActors); len(specs) != 1 || specs[0].GetKey() != stored.ID.String() {
			t.Errorf("the specs are %v", specs)
		}
	})
}

func TestCorruptCodeIsNeverRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		keys := sampleKeys(t, 2)
		part := keys[slices.IndexFunc(keys, func(k *mobulav1.KeyRecord) bool {
			return strings.HasSuffix(k.GetKey(), "/1")
		})]
		part.Value[0] ^= 1
		_, v := restarts(openWithKeys(t, keys...))
		if e := errorvalue.Decode(nodetest.Encode(v)); !strings.Contains(e.GetMessage(), "do not match their digest") {
			t.Errorf("the code is %v", v)
		}
	})
}

// sampleKeys returns the keys that a node has written for one actor with largeCode, in a format. Never change a sample.
// In format 3, the arguments have the ref of a large value. In format 4, they are largeArgument twice.
func sampleKeys(t *testing.T, format int) (keys []*mobulav1.KeyRecord) {
	t.Helper()
	compressed, err := os.ReadFile(fmt.Sprintf("testdata/durable-actor-format-%d.binpb.gz", format))
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := io.ReadAll(r)
	list := new(mobulav1.ListRecordsResponse)
	if err := errors.Join(err, list.UnmarshalVT(encoded)); err != nil {
		t.Fatal(err)
	}
	for _, record := range list.GetRecords() {
		keys = append(keys, record.GetKey())
	}
	return keys
}

func TestAStoredActorOfEachFormatRestarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for format := 2; format <= recovery.SpecVersion; format++ {
			keys := sampleKeys(t, format)
			o, err := recovery.DecodeOwnerless(keys[0].GetValue())
			if err != nil || (len(o.Owners()) == 1) != (format == 3) {
				t.Errorf("format %d has the spec %v; error %v", format, o, err)
			}
			w := openWithKeys(t, keys...)
			if format == 4 {
				restartsWithArguments(w)
				continue
			}
			oid, _ := restarts(w)
			hasValue(w, oid, largeCode)
		}
	})
}
