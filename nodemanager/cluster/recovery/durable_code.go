package recovery

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/objects"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

const (
	// storeCodeTimeout is how long a constructor waits for its code to be stored.
	storeCodeTimeout = 2 * time.Minute // limits.md: storeCode
	// loadCodeTimeout is how long a restart tries to load its code. It is long, because the actor is permanently dead
	// afterwards.
	loadCodeTimeout = 10 * time.Minute
)

// durableCode stores the code of durable actors that is too large for their specs, and loads it for a restart. Such
// code is a value in the object store. The control plane has its bytes once for each digest, in the parts and within
// the budget of DurableFiles.
//
// Invariants:
//   - A spec names the code before its first part is written, so DurableFiles never deletes code that is being stored.
//     Until the constructor has returned, that spec is incomplete. It is deleted like any spec when its actor is dead,
//     and the code goes with it.
//   - Only the node that has won the claim of an actor loads its code. The object of the code is pending meanwhile, and
//     always resolves.
//
// restore needs the lock. All other methods run without it, and may block.
type durableCode struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	objects   *objects.Table
	locations *remoteobjects.Locations
	files     *DurableFiles

	// The loaded code that actors may share, by its name; an object may have been freed since.
	restored map[string]*ownership.Object

	// The most recently hashed value and its digest, so that many actors of one class hash it once. The turn of
	// DurableFiles guards them.
	hashed *ownership.Value
	digest []byte
}

// codeName returns the name of the key that lists the parts of stored code.
func codeName(code *mobulav1.StoredCode) string { return fmt.Sprintf("code-%x", code.GetDigest()) }

// save writes the incomplete spec of an actor, and then its code, unless the control plane has that code. The caller
// holds the object oid, whose value is v.
func (dc *durableCode) save(aid id.Actor, oid id.Object, v *ownership.Value) (*mobulav1.StoredCode, error) {
	ctx, cancel := context.WithTimeoutCause(dc.Ctx, storeCodeTimeout,
		fmt.Errorf("it took longer than %v", storeCodeTimeout))
	defer cancel()
	if dc.recorder.Flush(ctx) != nil { // Other nodes delete a spec whose actor has no record.
		return nil, errors.New("the control plane did not answer in time")
	}
	if err := dc.files.takeTurn(ctx); err != nil {
		return nil, err
	}
	defer dc.files.endTurn()
	read := func() ([]byte, error) { return dc.read(ctx, oid) }
	if dc.hashed != v {
		data, err := read()
		if err != nil {
			return nil, err
		}
		digest := sha256.Sum256(data)
		dc.hashed, dc.digest, read = v, digest[:], func() ([]byte, error) { return data, nil }
	}
	code := &mobulav1.StoredCode{Digest: dc.digest, Size: v.Size}
	spec := kernel.MustEncode(&mobulav1.DetachedActor{Version: durableVersion, Code: code})
	if err := kernel.ApplyKeyCommand(ctx, dc.recorder,
		kernel.PutKeyCommand(keyspace.DurableActors, aid.String(), spec, 0)); err != nil {
		return nil, err
	}
	return code, dc.files.storeParts(ctx, codeName(code), read)
}

// read returns the bytes of a stored value, wherever they are.
func (dc *durableCode) read(ctx context.Context, oid id.Object) ([]byte, error) {
	src, err := dc.locations.AwaitSource(ctx, transfer.Key{Kind: transfer.KindObject, ID: oid})
	if err != nil {
		return nil, fmt.Errorf("read object %v: %w", oid, err)
	}
	defer src.Close()
	data := make([]byte, src.Size)
	if _, err := io.ReadFull(io.NewSectionReader(src.File, src.Offset, src.Size), data); err != nil {
		return nil, fmt.Errorf("read object %v: %w", oid, err)
	}
	return data, nil
}

// check returns an error if this node could not load code, which may be nil. The error wraps errLacksFile unless it
// comes from the control plane.
func (dc *durableCode) check(ctx context.Context, code *mobulav1.StoredCode) error {
	if code == nil {
		return nil
	}
	if code.GetSize() > dc.Config.StoreBytes {
		return fmt.Errorf("%w: the actor's code has %d bytes, and does not fit into this node's object store",
			errLacksFile, code.GetSize())
	}
	index, err := kernel.ReadKey(ctx, dc.Shared, keyspace.Snapshots, codeName(code))
	if err == nil && index == nil {
		return fmt.Errorf("%w: the control plane does not have the actor's code", errLacksFile)
	}
	return err
}

// restore returns the id of an object for stored code, on which it gives a session a hold. It loads the object's value
// in the background. The id is new, because this node may still know the old id as an object of the lost node.
func (dc *durableCode) restore(s *kernel.Session, code *mobulav1.StoredCode) (oid id.Object) {
	maps.DeleteFunc(dc.restored, func(_ string, o *ownership.Object) bool {
		return !o.Live() || o.Value() != nil && o.Value().Failed
	})
	if o := dc.restored[codeName(code)]; o != nil {
		o.SharedAcrossJobs = true
		dc.Dir.Hold(o, s.ID)
		return o.ID
	}
	var task id.Task
	_, _ = rand.Read(task[:]) // Read never returns an error.
	oid = task.Object(1)      // Index 0 could be the handle of an actor.
	o, err := dc.objects.EnterPut(s, oid, 0)
	if err != nil {
		panic("invariant: a random id is in use: " + err.Error())
	}
	v, err := dc.objects.Decode(s, oid, code.GetValue())
	if err != nil {
		v = lostCodeValue(oid, err)
	}
	if v.Failed {
		dc.objects.Resolve(o, v)
		return oid
	}
	if len(v.Refs) == 0 { // The objects inside the code belong to one actor's job.
		dc.restored[codeName(code)] = o
	}
	for _, inside := range v.Refs {
		dc.Dir.Retain(inside)
	}
	v.Stored, v.Size = true, code.GetSize()
	dc.Loop.GoBackground(func() { dc.fill(o, v, code) })
	return oid
}

// fill loads code into the object store, and resolves its object to v or to an error.
func (dc *durableCode) fill(o *ownership.Object, v *ownership.Value, code *mobulav1.StoredCode) {
	ctx, cancel := context.WithTimeout(dc.Ctx, loadCodeTimeout)
	defer cancel()
	err := dc.load(ctx, o.ID, code)
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); err != nil &&
		!errors.Is(err, errLacksFile) && retry.Wait(ctx); {
		err = dc.load(ctx, o.ID, code)
	}
	dc.Loop.Locked(func() {
		switch {
		case dc.Loop.Closing(): // An error would make the actor's death permanent.
			return
		case err != nil:
			dc.objects.Resolve(o, lostCodeValue(o.ID, err))
		default:
			dc.objects.Resolve(o, v)
		}
		for _, inside := range v.Refs {
			dc.Dir.Drop(inside)
		}
	})
}

// load copies code from the control plane into the object store. If the error wraps errLacksFile, another attempt would
// fail too.
func (dc *durableCode) load(ctx context.Context, oid id.Object, code *mobulav1.StoredCode) error {
	data, err := dc.files.loadParts(ctx, codeName(code))
	if err != nil {
		return err
	}
	if digest := sha256.Sum256(data); !bytes.Equal(digest[:], code.GetDigest()) || uint64(len(data)) != code.GetSize() {
		return fmt.Errorf("%w: the parts in the control plane do not match their digest", errLacksFile)
	}
	for pair := range slices.Chunk(code.GetAliases(), 2*id.TaskSize) {
		data = bytes.ReplaceAll(data, pair[:id.TaskSize], pair[id.TaskSize:])
	}
	return dc.locations.StoreBytes(ctx, oid, data, objectstore.Meta{Name: "the code of a detached actor"})
}

// lostCodeValue returns the value of code that cannot be loaded.
func lostCodeValue(oid id.Object, err error) *ownership.Value {
	e := errorreason.ObjectLost(oid,
		"has the code of a detached actor, and could not be loaded from the control plane: %v", err)
	e.Hint = "create the actor again"
	return objects.FailedValue(errorvalue.Encode(e))
}
