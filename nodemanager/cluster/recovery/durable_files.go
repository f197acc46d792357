package recovery

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// storedSnapshotMax is the size of the largest archive or input that is stored in the control plane: an eighth of
	// the room that it has for keys.
	storedSnapshotMax = 32 << 20 // limits.md: storedSnapshot
	// snapshotPartBytes is the size of one part of an archive. Small parts do not delay other commands for long.
	snapshotPartBytes = 256 << 10 // limits.md: snapshotPart
	// storedPartsMax limits the parts of all archives and inputs to half of the room for keys. Programs and specs need
	// the other half.
	storedPartsMax = (128 << 20) / snapshotPartBytes // limits.md: storedParts
	// argumentPartsMax limits the parts of all arguments, so that they leave room for code and directories.
	argumentPartsMax = (64 << 20) / snapshotPartBytes // limits.md: argumentParts
	// collectDelay is how long after the death of a durable actor its files are deleted. A program that deploys a new
	// version may use them again.
	collectDelay = 10 * time.Second
)

// errLacksFile means that this node cannot restart a durable actor, because it lacks one of the actor's files.
var errLacksFile = errors.New("a file is missing")

// DurableFiles keeps the files that durable actors need. A Go program is kept in the directories of the nodes that have
// owned or run the actor. A snapshot, such as a working_dir, is stored in the control plane. Its archive is split over
// keys that are named SNAPSHOT/DIGEST/NUMBER. The index key SNAPSHOT is written last, and lists the names of those
// parts. Large code and arguments are stored and deleted in the same way (see largeInputs).
//
// A snapshot that no spec needs is deleted. That is safe while another node stores an actor with the same snapshot,
// because that node writes the spec first and then changes the version of the index. The deletion requires the versions
// that were read before the specs. A large input has a reservation instead, until its spec is written. The
// reservations are read after those versions, and before the specs.
//
// Its methods run without the lock, except CollectLater and unreserve.
type DurableFiles struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	artifacts *artifact.Cache
	jobs      *kernel.JobTable
	workers   *workers.Table

	collecting bool // a collection is scheduled
	// turn is full while a goroutine stores parts, so that actors with the same snapshot or code upload it once.
	turn chan struct{}
}

// takeTurn waits until no other goroutine stores parts. If it succeeds, the caller must call endTurn.
func (df *DurableFiles) takeTurn(ctx context.Context) error {
	select {
	case df.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (df *DurableFiles) endTurn() { <-df.turn }

// keepProgram writes the Go program of a job to the node's directory. It does nothing for other jobs.
func (df *DurableFiles) keepProgram(j *kernel.Job, hello *mobulav1.Hello) {
	if !df.Config.Persistent || !hello.GetSendsExecutable() {
		return
	}
	src, err := df.jobs.ExecutableSource(j.ID, artifact.ProgramKey{})
	if err != nil {
		return // The job has ended, so its actors are dead.
	}
	defer src.Close()
	if err := df.artifacts.KeepProgram(j.Code.Digest(),
		io.NewSectionReader(src.File, src.Offset, src.Size)); err != nil {
		df.Log.Warn("cannot keep the program of a detached actor for the next start of this node", "program",
			j.Program, "error", err)
	}
}

// storeSnapshots stores the snapshots of a runtime environment in the control plane. The spec that needs them must have
// been queued. It tries all of them, and returns the first error.
func (df *DurableFiles) storeSnapshots(ctx context.Context, environment string) error {
	var first error
	for _, name := range artifact.SnapshotsOf(environment) {
		first = cmp.Or(first, df.storeSnapshot(ctx, name))
	}
	return first
}

func (df *DurableFiles) storeSnapshot(ctx context.Context, name string) error {
	if err := df.takeTurn(ctx); err != nil {
		return err
	}
	defer df.endTurn()
	return df.storeParts(ctx, name, func() ([]byte, error) { return df.artifacts.Archive(name, storedSnapshotMax) })
}

// storeParts stores the bytes that read returns under a name, unless the control plane has that name. The caller has
// the turn.
func (df *DurableFiles) storeParts(ctx context.Context, name string, read func() ([]byte, error)) error {
	index, err := kernel.ReadKey(ctx, df.Shared, keyspace.Snapshots, name)
	if err == nil && index != nil && kernel.ApplyKeyCommand(ctx, df.recorder,
		kernel.PutKeyCommand(keyspace.Snapshots, name, index.GetValue(), index.GetVersion())) == nil {
		return nil
	}
	archive, err := read()
	if err != nil {
		return err
	}
	digest := sha256.Sum256(archive) // Archives of one snapshot differ between nodes, so their parts must not mix.
	prefix := fmt.Sprintf("%s/%x/", name, digest[:8])
	if err := df.checkRoom(ctx, prefix, len(archive)); err != nil {
		return err
	}
	var parts []string
	for part := range slices.Chunk(archive, snapshotPartBytes) {
		key := prefix + strconv.Itoa(len(parts))
		put := kernel.PutKeyCommand(keyspace.Snapshots, key, part, 0)
		if err := kernel.ApplyKeyCommand(ctx, df.recorder, put); err != nil {
			return err
		}
		parts = append(parts, key)
	}
	return kernel.ApplyKeyCommand(ctx, df.recorder,
		kernel.PutKeyCommand(keyspace.Snapshots, name, []byte(strings.Join(parts, " ")), 0))
}

// checkRoom returns an error if an archive of that size would exceed storedPartsMax. It replaces the parts that have
// the prefix, which an interrupted attempt has left. Nodes that store archives at the same time may exceed the limit
// together.
func (df *DurableFiles) checkRoom(ctx context.Context, prefix string, size int) error {
	keys, err := kernel.KeysOf(ctx, df.Shared, keyspace.Snapshots, false)
	if err != nil {
		return err
	}
	parts := slices.DeleteFunc(keys, func(key *mobulav1.KeyRecord) bool {
		return !strings.Contains(key.GetKey(), "/") || strings.HasPrefix(key.GetKey(), prefix)
	})
	if size > (storedPartsMax-len(parts))*snapshotPartBytes {
		return fmt.Errorf("the directories, code and arguments of all detached actors would take more than %d MiB",
			storedPartsMax*snapshotPartBytes>>20)
	}
	parts = slices.DeleteFunc(parts, func(key *mobulav1.KeyRecord) bool {
		return !strings.HasPrefix(key.GetKey(), argumentPrefix)
	})
	if strings.HasPrefix(prefix, argumentPrefix) && size > (argumentPartsMax-len(parts))*snapshotPartBytes {
		return fmt.Errorf("the arguments of all detached actors would take more than %d MiB",
			argumentPartsMax*snapshotPartBytes>>20)
	}
	return nil
}

// reserve keeps the parts of a name from being deleted while they are stored for an actor.
func (df *DurableFiles) reserve(ctx context.Context, name string, actor id.Actor) error {
	return kernel.ApplyKeyCommand(ctx, df.recorder,
		kernel.PutKeyCommand(keyspace.Uploads, name+"/"+actor.String(), kernel.MustEncode(df.NodeRef()), 0))
}

// unreserve ends a reservation.
func (df *DurableFiles) unreserve(name string, actor id.Actor) {
	df.recorder.Record(kernel.DeleteKeyCommand(keyspace.Uploads, name+"/"+actor.String(), 0), nil)
}

// reserved returns the names that have a reservation. It deletes the reservations of dead nodes.
func (df *DurableFiles) reserved(ctx context.Context) (map[string]bool, error) {
	keys, err := kernel.KeysOf(ctx, df.Shared, keyspace.Uploads, true)
	names := make(map[string]bool)
	for _, key := range keys {
		if !df.isAbandoned(ctx, key) || kernel.ApplyKeyCommand(ctx, df.recorder,
			kernel.DeleteKeyCommand(keyspace.Uploads, key.GetKey(), key.GetVersion())) != nil {
			name, _, _ := strings.Cut(key.GetKey(), "/")
			names[name] = true
		}
	}
	return names, err
}

// isAbandoned reports whether the node that has written a reservation is known to be dead.
func (df *DurableFiles) isAbandoned(ctx context.Context, reservation *mobulav1.KeyRecord) bool {
	writer := new(mobulav1.NodeRef)
	if writer.UnmarshalVT(reservation.GetValue()) != nil || len(writer.GetNodeId()) != len(id.Node{}) {
		return true
	}
	if id.Node(writer.GetNodeId()) == df.ID {
		return writer.GetEpoch() != df.Config.Epoch
	}
	found, err := kernel.ReadRecord(ctx, df.Shared,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: writer.GetNodeId()})
	return err == nil && (found.GetNode() == nil || deaths.Through(found.GetNode()) >= writer.GetEpoch())
}

// hasSnapshots reports whether the control plane is known to have all snapshots of a runtime environment.
func (df *DurableFiles) hasSnapshots(ctx context.Context, environment string) bool {
	return !slices.ContainsFunc(artifact.SnapshotsOf(environment), func(name string) bool {
		index, err := kernel.ReadKey(ctx, df.Shared, keyspace.Snapshots, name)
		return err != nil || index == nil
	})
}

// provide loads the snapshots of an actor, and opens its program if this node has a copy. An error wraps errLacksFile
// unless it comes from the control plane.
func (df *DurableFiles) provide(ctx context.Context, o *ownerlessActor) error {
	if err := o.checkInterpreter(ctx, df.workers.StartTool); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: %w", errLacksFile, err))
	}
	for _, name := range df.artifacts.MissingSnapshots(artifact.Required(o.environment())) {
		if err := df.loadSnapshot(ctx, name); err != nil {
			return err
		}
	}
	if !o.hello.GetSendsExecutable() {
		return nil
	}
	// The caller reports a missing program.
	if o.executable, _ = df.artifacts.OpenProgram(o.hello.GetExecutableHash()); o.executable == nil {
		o.executable, _ = df.artifacts.OpenKeptProgram(o.hello.GetExecutableHash())
	}
	return nil
}

// loadSnapshot creates a snapshot from its archive in the control plane.
func (df *DurableFiles) loadSnapshot(ctx context.Context, name string) error {
	archive, err := df.loadParts(ctx, name)
	if errors.Is(err, errLacksFile) {
		return fmt.Errorf(
			"%w: neither this node nor the control plane has the directory %s of the actor's runtime environment",
			errLacksFile, name,
		)
	} else if err != nil {
		return err
	}
	if err := df.artifacts.Unarchive(name, archive); err != nil {
		return fmt.Errorf("%w: unpack %s: %w", errLacksFile, name, err)
	}
	return nil
}

// loadParts returns the bytes that are stored under a name. An error wraps errLacksFile unless it comes from the
// control plane.
func (df *DurableFiles) loadParts(ctx context.Context, name string) (data []byte, err error) {
	index, err := kernel.ReadKey(ctx, df.Shared, keyspace.Snapshots, name)
	if err != nil {
		return nil, err
	} else if index == nil {
		return nil, fmt.Errorf("%w: the key %s does not exist", errLacksFile, name)
	}
	for key := range strings.FieldsSeq(string(index.GetValue())) {
		part, err := kernel.ReadKey(ctx, df.Shared, keyspace.Snapshots, key)
		if err != nil {
			return nil, err
		} else if part == nil {
			return nil, fmt.Errorf("%w: the key %s does not exist", errLacksFile, key)
		}
		data = append(data, part.GetValue()...)
	}
	return data, nil
}

// CollectLater calls collect after collectDelay, unless a call is scheduled already.
func (df *DurableFiles) CollectLater() {
	if df.collecting {
		return
	}
	df.collecting = df.Loop.GoBackground(func() {
		select {
		case <-time.After(collectDelay):
		case <-df.Ctx.Done():
			return
		}
		df.Loop.Locked(func() { df.collecting = false })
		ctx, cancel := context.WithTimeout(df.Ctx, time.Minute)
		defer cancel()
		if err := df.collect(ctx, time.Now().Add(-collectDelay)); err != nil && df.Ctx.Err() == nil {
			df.Log.Warn("cannot delete the files of dead detached actors", "error", err)
		}
	})
}

// collect deletes the stored snapshots and inputs that no spec needs. It also deletes such programs of this node if
// they were kept before a time.
func (df *DurableFiles) collect(ctx context.Context, before time.Time) error {
	stored, err := kernel.KeysOf(ctx, df.Shared, keyspace.Snapshots, false)
	if err != nil {
		return err
	}
	needed, err := df.reserved(ctx)
	if err != nil {
		return err
	}
	specs, err := kernel.KeysOf(ctx, df.Shared, keyspace.DurableActors, true)
	if err != nil {
		return err
	}
	for _, spec := range specs {
		if o, err := decodeOwnerless(spec.GetValue()); err == nil {
			needed[hex.EncodeToString(o.hello.GetExecutableHash())] = true
			for _, input := range o.largeInputs() {
				needed[inputName(input)] = true
			}
			for _, name := range artifact.SnapshotsOf(o.environment()) {
				needed[name] = true
			}
		}
	}
	for _, key := range stored { // An index comes before its parts.
		if name, _, _ := strings.Cut(key.GetKey(), "/"); !needed[name] {
			needed[name] = kernel.ApplyKeyCommand(ctx, df.recorder,
				kernel.DeleteKeyCommand(keyspace.Snapshots, key.GetKey(), key.GetVersion())) != nil
		}
	}
	if !df.Config.Persistent {
		return nil
	}
	return df.artifacts.DropKeptPrograms(needed, before)
}
