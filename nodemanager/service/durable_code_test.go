package service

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
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// largeCode has three parts.
var largeCode = bytes.Repeat([]byte("the code of a class "), 30_000)

// waitingJob is the job of the waiting actors.
var waitingJob = id.Job{7}

// restartedControl is the control plane of a cluster that has started again: every actor that it has not created is
// waiting, and its job is open. It also deletes keys.
type restartedControl struct{ *control }

// GetRecords implements mobulav1.ControlPlaneServiceClient.
func (c restartedControl) GetRecords(
	ctx context.Context, r *mobulav1.GetRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	resp, err := c.control.GetRecords(ctx, r)
	if key := r.GetKeys()[0]; err == nil && key.GetTable() == mobulav1.Table_TABLE_ACTORS {
		record := &mobulav1.ActorRecord{
			ActorId: key.GetId(), JobId: waitingJob[:], Status: mobulav1.ActorStatus_ACTOR_STATUS_DEAD, Waiting: true,
		}
		c.locked(func() {
			if created := c.actors[string(key.GetId())]; created != nil {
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
	resp, err := c.control.ApplyCommands(ctx, r)
	c.locked(func() {
		for _, command := range r.GetBatch().GetCommands() {
			delete(c.keys, command.GetDeleteKey().GetNamespace()+"\x00"+command.GetDeleteKey().GetKey())
		}
	})
	return resp, err
}

// openWithKeys starts a persistent node whose control plane has the keys, and offers it the actors that have a spec.
func openWithKeys(t *testing.T, keys ...*mobulav1.KeyRecord) *world {
	t.Helper()
	return open(t, persistent, func(cfg *Config) {
		c, _ := cfg.ControlPlane.(*control)
		for _, key := range keys {
			c.keys[key.GetNamespace()+"\x00"+key.GetKey()] = key
			if aid, err := id.Parse[id.Actor](key.GetKey()); err == nil &&
				key.GetNamespace() == keyspace.DurableActors {
				c.effects <- &mobulav1.Effect{Kind: &mobulav1.Effect_PlaceActor{PlaceActor: aid[:]}}
			}
		}
		cfg.ControlPlane = restartedControl{c}
	})
}

// classWith starts a driver, and registers a durable class whose code is stored.
func (w *world) classWith(code []byte) (d *peer, class uint32) {
	// A restart needs an interpreter that exists.
	d = w.driver(inPythonHello, func(h *mobulav1.Hello) { h.WorkerArgs = []string{"/bin/sh"} })
	oid := d.put(d.write(code))
	class = d.template(anActor, durableActor, func(m *mobulav1.Template) { m.Definition = oid[:] })
	return d, class
}

func (w *world) keysIn(namespace string) []*mobulav1.KeyRecord {
	w.t.Helper()
	if err := w.n.recorder.Flush(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	keys, err := keysOf(w.t.Context(), w.n.shared, namespace, true)
	if err != nil {
		w.t.Fatal(err)
	}
	return keys
}

func (w *world) durableKeys() []*mobulav1.KeyRecord {
	return append(w.keysIn(keyspace.DurableActors), w.keysIn(keyspace.Snapshots)...)
}

// awaitCodeKeys deletes the code that no spec needs, until the control plane has that many keys of code.
func (w *world) awaitCodeKeys(want int) {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		if err := w.n.durableFiles.collect(w.t.Context(), time.Time{}); err != nil {
			return err.Error()
		}
		if got := len(w.keysIn(keyspace.Snapshots)); got != want {
			return fmt.Sprintf("the code has %d keys, want %d", got, want)
		}
		return ""
	})
}

// restarts completes the constructor of a restarted actor. It returns the id of the actor's code, and the value that
// the worker gets for it.
func (w *world) restarts() (id.Object, *mobulav1.Value) {
	w.t.Helper()
	wk := w.pythonWorker()
	e := wk.execute()
	oid := id.Object(wk.known[e.GetTemplate()].GetDefinition())
	wait.UntilMet(w.t, func() (unmet string) {
		w.locked(func(n *Node) {
			if n.dir.Lookup(oid).Value() == nil {
				unmet = "the code is pending"
			}
		})
		return unmet
	})
	v := new(mobulav1.Value)
	w.locked(func(n *Node) { _ = v.UnmarshalVT(n.dir.Lookup(oid).Value().Encoded) }) // The caller checks the value.
	wk.done(e, "made")
	wk.silence()
	return oid, v
}

func (w *world) hasCode(oid id.Object, want []byte) {
	w.t.Helper()
	if got, err := w.n.durableCode.read(w.t.Context(), oid); err != nil || !bytes.Equal(got, want) {
		w.t.Errorf("the restarted actor has other code, of %d bytes; error %v", len(got), err)
	}
}

// storedActors creates actors of one class with large code, and returns the keys that the control plane then has.
func storedActors(t *testing.T, count int) (*world, *peer, []call) {
	t.Helper()
	w := openWithKeys(t)
	d, class := w.classWith(largeCode)
	var actors []call
	for range count {
		actor := d.submit(class)
		wk := w.pythonWorker()
		e := wk.executes(actor)
		w.awaitCodeKeys(4)
		wk.done(e, "made")
		d.result(actor, 0)
		actors = append(actors, actor)
	}
	return w, d, actors
}

func TestActorsOfOneClassShareTheirLargeCodeUntilTheLastIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, actors := storedActors(t, 2)
		if parts := w.control.sent(func(c *mobulav1.Command) bool {
			return strings.Contains(c.GetPutKey().GetKey(), "/")
		}); len(parts) != 3 {
			t.Errorf("%d parts were written, want 3", len(parts))
		}

		next := openWithKeys(t, w.durableKeys()...)
		first, _ := next.restarts()
		next.hasCode(first, largeCode)
		wait.UntilMet(t, func() (unmet string) {
			next.locked(func(n *Node) {
				for _, actor := range actors {
					if a := n.actors.get(actor.id); a == nil || a.tmpl.code.ID != first {
						unmet = "an actor has not restarted with the code that is loaded already"
					}
				}
			})
			return unmet
		})
		again := openWithKeys(t, next.durableKeys()...) // The new owner has stored the specs again.
		oid, _ := again.restarts()
		again.hasCode(oid, largeCode)

		for i, left := range []int{4, 0} {
			d.send(&mobulav1.KillActor{ActorId: actors[i].id[:], NoRestart: true})
			d.silence()
			w.awaitCodeKeys(left)
		}
	})
}

func TestAConstructorWaitsForTheLastPartOfItsCode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openWithKeys(t)
		d, class := w.classWith(largeCode)
		wk := w.pythonWorker()
		release := w.control.hold()
		actor := d.submit(class)
		d.silence()
		wk.silence()
		release()
		wk.executes(actor)
		if keys := w.keysIn(keyspace.Snapshots); len(keys) != 4 {
			t.Errorf("when the constructor starts, the code has %d keys", len(keys))
		}
	})
}

func TestCodeIsDeletedAfterACrashInTheMiddleOfStoringIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := storedActors(t, 1)
		var written []*mobulav1.KeyRecord
		// The incomplete spec, the parts and the index.
		for _, c := range w.control.sent(func(c *mobulav1.Command) bool { return c.GetPutKey() != nil })[:5] {
			written = append(written, &mobulav1.KeyRecord{
				Namespace: c.GetPutKey().GetNamespace(),
				Key:       c.GetPutKey().GetKey(),
				Value:     c.GetPutKey().GetValue(),
				Version:   1,
			})
			next := openWithKeys(t, written...)
			wait.UntilMet(t, func() (unmet string) {
				if len(next.keysIn(keyspace.DurableActors)) > 0 {
					unmet = "the incomplete spec is not deleted"
				}
				return unmet
			})
			next.awaitCodeKeys(0)
			if left := next.durableKeys(); len(left) > 0 {
				t.Errorf("after a crash at write %d, %d keys are left", len(written), len(left))
			}
		}
	})
}

func TestAnActorWhoseCodeIsNotStoredRunsAndItsCreatorIsWarnedOnce(t *testing.T) {
	t.Parallel()
	for reason, prepare := range map[string]func(*control) []byte{
		"more than 32 MiB": func(*control) []byte { return make([]byte, storedSnapshotMax+1) },
		"there is no room": func(c *control) []byte { c.full = true; return largeCode },
		"more than 128 MiB": func(c *control) []byte {
			for i := range storedPartsMax - 2 {
				key := fmt.Sprint("earlier/digest/", i)
				c.keys[keyspace.Snapshots+"\x00"+key] = &mobulav1.KeyRecord{Namespace: keyspace.Snapshots, Key: key}
			}
			return largeCode
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := openWithKeys(t)
				var code []byte
				w.control.locked(func() { code = prepare(w.control) })
				d, class := w.classWith(code)
				actor := d.submit(class)
				d.warnedOf(reason)
				w.pythonWorker().resumes(actor)
				d.result(actor, 0)
				d.silence()
				if specs := w.keysIn(keyspace.DurableActors); len(specs) > 0 {
					t.Errorf("the actor has a spec")
				}
			})
		})
	}
}

func TestLargeCodeIsNotStoredForAnActorWithALargeArgument(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, persistent)
		d, class := w.classWith(largeCode)
		actor := d.submit(class, refs(d.put(d.write(largeCode))))
		d.warnedOf("100 KiB")
		wait.UntilMet(t, func() (unmet string) {
			w.locked(func(n *Node) {
				if n.actors.get(actor.id).creation.Missing() > 0 {
					unmet = "the constructor waits"
				}
			})
			return unmet
		})
		if keys := w.durableKeys(); len(keys) > 0 {
			t.Errorf("%d keys were written", len(keys))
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
		_, v := openWithKeys(t, keys...).restarts()
		if e := errorvalue.Decode(must(v)); !strings.Contains(e.GetMessage(), "do not match their digest") {
			t.Errorf("the code is %v", v)
		}
	})
}

func TestASpecOfANewerFormatIsNotRead(t *testing.T) {
	t.Parallel()
	if _, err := decodeOwnerless(mustEncode(&mobulav1.DetachedActor{Version: durableVersion + 1})); err == nil {
		t.Error("the spec was decoded")
	}
}

// sampleKeys returns the keys that a node has written for one actor with largeCode, in a format. Never change a sample.
// In format 3, the arguments have the ref of a large value.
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
		for format := 2; format <= durableVersion; format++ {
			keys := sampleKeys(t, format)
			if o, err := decodeOwnerless(keys[0].GetValue()); err != nil || len(o.owners) != format-2 {
				t.Errorf("format %d has the spec %v; error %v", format, o, err)
			}
			w := openWithKeys(t, keys...)
			oid, _ := w.restarts()
			w.hasCode(oid, largeCode)
		}
	})
}
