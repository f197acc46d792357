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
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

const (
	// storeInputsTimeout limits the storing of an actor's large inputs.
	storeInputsTimeout = 2 * time.Minute // limits.md: storeCode
	// loadInputTimeout is how long a restart tries to load an input. It is long, because the actor is permanently dead
	// afterwards.
	loadInputTimeout = 10 * time.Minute
)

// These words begin the names under which inputs are stored.
const codePrefix, argumentPrefix = "code-", "argument-"

// largeInputs stores the code and the arguments of restorable actors that are too large for their specs, and loads them
// for a restart. Such an input is a value in the object store. The control plane has its bytes once for each digest, in
// the parts and within the budget of RestorableFiles.
//
// Invariants:
//   - A reservation names an input from before its first part is written until the spec is written. So RestorableFiles
//     never deletes an input that is being stored, and a spec never names one that is incomplete.
//   - Only the node that has won the claim of an actor loads its inputs. Their objects are pending meanwhile, and
//     always resolve.
//
// begin, end and restore need the lock. All other methods run without it, and may block.
type largeInputs struct {
	*kernel.Shared
	objects   *objects.Table
	locations *remoteobjects.Locations
	files     *RestorableFiles

	// The loaded code that actors may share, by its name; an object may have been freed since.
	restored map[string]*ownership.Object

	// The most recently hashed code and its digest, so that many actors of one class hash it once. The turn of
	// RestorableFiles guards them.
	hashed *ownership.Value
	digest []byte
}

// largeInput is an input that a spec names, and that must be stored before the spec.
type largeInput struct {
	object *ownership.Object
	id     id.Object
	value  *ownership.Value
	stored *mobulav1.StoredCode // a part of the spec, which lacks its digest until the input is stored
}

// upload is the storing of the large inputs of one spec.
type upload struct {
	actor  id.Actor
	inputs []largeInput
}

func isArgument(input *mobulav1.StoredCode) bool { return len(input.GetObjectId()) > 0 }

// inputName returns the name of the key that lists the parts of an input.
func inputName(input *mobulav1.StoredCode) string {
	if isArgument(input) {
		return fmt.Sprintf("%s%x", argumentPrefix, input.GetDigest())
	}
	return fmt.Sprintf("%s%x", codePrefix, input.GetDigest())
}

// begin holds the inputs of an actor. The caller must call end.
func (li *largeInputs) begin(actor id.Actor, inputs []largeInput) upload {
	for _, input := range inputs {
		li.Dir.Retain(input.object)
	}
	return upload{actor: actor, inputs: inputs}
}

// end releases the inputs. If they are needed, their spec must have been queued.
func (li *largeInputs) end(u upload) {
	for _, input := range u.inputs {
		li.Dir.Drop(input.object)
		if len(input.stored.GetDigest()) > 0 {
			li.files.unreserve(inputName(input.stored), u.actor)
		}
	}
}

// store writes the inputs that the control plane lacks, and sets the digests of all.
func (li *largeInputs) store(u upload) error {
	ctx, cancel := context.WithTimeoutCause(li.Ctx, storeInputsTimeout,
		fmt.Errorf("it took longer than %v", storeInputsTimeout))
	defer cancel()
	for _, input := range u.inputs {
		if err := li.storeOne(ctx, u.actor, input); err != nil {
			return err
		}
	}
	return nil
}

func (li *largeInputs) storeOne(ctx context.Context, actor id.Actor, input largeInput) error {
	if err := li.files.takeTurn(ctx); err != nil {
		return err
	}
	defer li.files.endTurn()
	read := sync.OnceValues(func() ([]byte, error) { return li.read(ctx, input.id) })
	if input.value == li.hashed {
		input.stored.Digest = li.digest
	} else {
		data, err := read()
		if err != nil {
			return err
		}
		digest := sha256.Sum256(data)
		if input.stored.Digest = digest[:]; !isArgument(input.stored) {
			li.hashed, li.digest = input.value, digest[:]
		}
	}
	name := inputName(input.stored)
	if err := li.files.reserve(ctx, name, actor); err != nil {
		return err
	}
	return li.files.storeParts(ctx, name, read)
}

// read returns the bytes of a stored value, wherever they are.
func (li *largeInputs) read(ctx context.Context, oid id.Object) ([]byte, error) {
	src, err := li.locations.AwaitSource(ctx, transfer.Key{Kind: transfer.KindObject, ID: oid})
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

// check returns an error if this node could not load inputs. The error wraps errLacksFile unless it comes from the
// control plane.
func (li *largeInputs) check(ctx context.Context, inputs []*mobulav1.StoredCode) error {
	var size uint64
	for _, input := range inputs {
		if size += input.GetSize(); size > li.Config.StoreBytes {
			return fmt.Errorf("%w: the actor's code and arguments do not fit into this node's object store",
				errLacksFile)
		}
		if index, err := kernel.ReadKey(ctx, li.Shared, keyspace.Snapshots, inputName(input)); err != nil {
			return err
		} else if index == nil {
			return fmt.Errorf("%w: the control plane does not have the actor's code or an argument", errLacksFile)
		}
	}
	return nil
}

// restore returns the id of an object for a stored input, on which it gives a session a hold. It loads the object's
// value in the background. The id is new, because this node may still know the old id as an object of the lost node.
func (li *largeInputs) restore(s *kernel.Session, input *mobulav1.StoredCode) (oid id.Object) {
	maps.DeleteFunc(li.restored, func(_ string, o *ownership.Object) bool {
		return !o.Live() || o.Value() != nil && o.Value().Failed
	})
	if o := li.restored[inputName(input)]; o != nil {
		o.SharedAcrossJobs = true
		li.Dir.Hold(o, s.ID)
		return o.ID
	}
	var task id.Task
	_, _ = rand.Read(task[:]) // Read never returns an error.
	oid = task.Object(1)      // Index 0 could be the handle of an actor.
	o, err := li.objects.EnterPut(s, oid, 0)
	if err != nil {
		panic("invariant: a random id is in use: " + err.Error())
	}
	v, err := li.objects.Decode(s, oid, input.GetValue())
	if err != nil {
		v = lostInputValue(oid, err)
	}
	if v.Failed {
		li.objects.Resolve(o, v)
		return oid
	}
	if len(v.Refs) == 0 && !isArgument(input) { // The objects inside the code belong to one actor's job.
		li.restored[inputName(input)] = o
	}
	for _, inside := range v.Refs {
		li.Dir.Retain(inside)
	}
	v.Stored, v.Size = true, input.GetSize()
	li.Loop.GoBackground(func() { li.fill(o, v, input) })
	return oid
}

// fill loads an input into the object store, and resolves its object to v or to an error.
func (li *largeInputs) fill(o *ownership.Object, v *ownership.Value, input *mobulav1.StoredCode) {
	ctx, cancel := context.WithTimeout(li.Ctx, loadInputTimeout)
	defer cancel()
	err := li.load(ctx, o.ID, input)
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); err != nil &&
		!errors.Is(err, errLacksFile) && retry.Wait(ctx); {
		err = li.load(ctx, o.ID, input)
	}
	li.Loop.Locked(func() {
		switch {
		case li.Loop.Closing(): // An error would make the actor's death permanent.
			return
		case err != nil:
			li.objects.Resolve(o, lostInputValue(o.ID, err))
		default:
			li.objects.Resolve(o, v)
		}
		for _, inside := range v.Refs {
			li.Dir.Drop(inside)
		}
	})
}

// load copies an input from the control plane into the object store. If the error wraps errLacksFile, another attempt
// would fail too.
func (li *largeInputs) load(ctx context.Context, oid id.Object, input *mobulav1.StoredCode) error {
	data, err := li.files.loadParts(ctx, inputName(input))
	if err != nil {
		return err
	}
	digest := sha256.Sum256(data)
	if !bytes.Equal(digest[:], input.GetDigest()) || uint64(len(data)) != input.GetSize() {
		return fmt.Errorf("%w: the parts in the control plane do not match their digest", errLacksFile)
	}
	for pair := range slices.Chunk(input.GetAliases(), 2*id.TaskSize) {
		data = bytes.ReplaceAll(data, pair[:id.TaskSize], pair[id.TaskSize:])
	}
	return li.locations.StoreBytes(ctx, oid, data, objectstore.Meta{Name: "an input of a detached actor"})
}

// lostInputValue returns the value of an input that cannot be loaded.
func lostInputValue(oid id.Object, err error) *ownership.Value {
	e := errorreason.ObjectLost(oid,
		"has the code or an argument of a detached actor, and could not be loaded from the control plane: %v", err)
	e.Hint = "create the actor again"
	return objects.FailedValue(errorvalue.Encode(e))
}
