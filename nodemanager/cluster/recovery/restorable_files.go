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
	"github.com/mobula-dev/mobula/internal/actorfiles"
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
	// collectDelay is how long after the death of a restorable actor its files are deleted. A program that deploys a
	// new version may use them again.
	collectDelay = 10 * time.Second
	// programInterval is the time between two collections on a server that keeps programs. It does not learn of the
	// deaths of their actors.
	programInterval = 5 * time.Minute // limits.md: programSweep
)

// errLacksFile means that this node cannot restart a restorable actor, because it lacks one of the actor's files.
var errLacksFile = errors.New("a file is missing")

// ProgramCopier copies programs to the servers. Copy returns nil once a majority of them has a program that this node
// keeps. It runs without the lock.
type ProgramCopier interface {
	Copy(ctx context.Context, digest []byte) error
}

// BackupHolds knows the files that running backups need. Held runs without the lock, after the records were read that
// make a file obsolete.
type BackupHolds interface {
	Held(ctx context.Context) (func(path string) bool, error)
}

// RestorableFiles keeps the files that restorable actors need. A Go program is kept in the directories of the servers,
// and of the nodes that have owned or run the actor. A snapshot, such as a working_dir, is stored in the control plane.
// Its archive is split over keys that are named SNAPSHOT/DIGEST/NUMBER. The index key SNAPSHOT is written last, and
// lists the names of those parts. Large code and arguments are stored and deleted in the same way (see largeInputs).
//
// A snapshot that no spec needs is deleted. That is safe while another node stores an actor with the same snapshot,
// because that node writes the spec first and then changes the version of the index. The deletion requires the versions
// that were read before the specs. A large input has a reservation instead, until its spec is written. The
// reservations are read after those versions, and before the specs.
//
// Its methods run without the lock, except CollectLater and unreserve.
type RestorableFiles struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	artifacts *artifact.Cache
	jobs      *kernel.JobTable
	workers   *workers.Table
	programs  ProgramCopier
	holds     BackupHolds

	collecting bool // a collection is scheduled
	// turn is full while a goroutine stores parts, so that actors with the same snapshot or code upload it once.
	turn chan struct{}
}

// Connect supplies the components that are created later.
func (rf *RestorableFiles) Connect(programs ProgramCopier, holds BackupHolds) {
	rf.programs, rf.holds = programs, holds
}

// takeTurn waits until no other goroutine stores parts. If it succeeds, the caller must call endTurn.
func (rf *RestorableFiles) takeTurn(ctx context.Context) error {
	select {
	case rf.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (rf *RestorableFiles) endTurn() { <-rf.turn }

// keepProgram writes the Go program of a job to the directories of this node and of the servers. It does nothing for
// other jobs. If the servers take too long, they get the program later.
func (rf *RestorableFiles) keepProgram(j *kernel.Job, hello *mobulav1.Hello) {
	if !rf.Config.Persistent || !hello.GetSendsExecutable() {
		return
	}
	ctx, cancel := context.WithTimeout(rf.Ctx, rf.Limits.Answer)
	defer cancel()
	if err := rf.storeProgram(ctx, j); err != nil && rf.Ctx.Err() == nil {
		rf.Log.Warn("cannot store the program of a detached actor", "program", j.Program, "error", err)
	}
}

// AwaitProgram returns nil once a majority of the servers has the Go program of a detached actor, if it has one.
func (rf *RestorableFiles) AwaitProgram(ctx context.Context, a *kernel.Actor) error {
	var j *kernel.Job
	rf.Loop.Locked(func() {
		if rf.Config.Persistent && a.Job.HasProgram() {
			j = a.Job
		}
	})
	if j == nil {
		return nil
	}
	return rf.storeProgram(ctx, j)
}

func (rf *RestorableFiles) storeProgram(ctx context.Context, j *kernel.Job) error {
	digest := j.Code.Digest()
	if len(digest) == 0 {
		return nil // The job has ended, so its actors are dead.
	}
	if !rf.artifacts.RenewKeptProgram(digest) {
		src, err := rf.jobs.ExecutableSource(j.ID, artifact.ProgramKey{})
		if err != nil {
			return nil // The job has ended meanwhile.
		}
		defer src.Close()
		if err := rf.artifacts.KeepProgram(digest, io.NewSectionReader(src.File, src.Offset, src.Size)); err != nil {
			return fmt.Errorf("write its program: %w", err)
		}
	}
	if err := rf.programs.Copy(ctx, digest); err != nil {
		return fmt.Errorf("copy its program: %w", err)
	}
	return nil
}

// storeSnapshots stores the snapshots of a runtime environment in the control plane. The spec that needs them must have
// been queued. It tries all of them, and returns the first error.
func (rf *RestorableFiles) storeSnapshots(ctx context.Context, environment string) error {
	var first error
	for _, name := range artifact.SnapshotsOf(environment) {
		first = cmp.Or(first, rf.storeSnapshot(ctx, name))
	}
	return first
}

func (rf *RestorableFiles) storeSnapshot(ctx context.Context, name string) error {
	if err := rf.takeTurn(ctx); err != nil {
		return err
	}
	defer rf.endTurn()
	return rf.storeParts(ctx, name, func() ([]byte, error) { return rf.artifacts.Archive(name, storedSnapshotMax) })
}

// storeParts stores the bytes that read returns under a name, unless the control plane has that name. The caller has
// the turn.
func (rf *RestorableFiles) storeParts(ctx context.Context, name string, read func() ([]byte, error)) error {
	index, err := kernel.ReadKey(ctx, rf.Shared, keyspace.Snapshots, name)
	if err == nil && index != nil && kernel.ApplyKeyCommand(ctx, rf.recorder,
		kernel.PutKeyCommand(keyspace.Snapshots, name, index.GetValue(), index.GetVersion())) == nil {
		return nil
	}
	archive, err := read()
	if err != nil {
		return err
	}
	digest := sha256.Sum256(archive) // Archives of one snapshot differ between nodes, so their parts must not mix.
	prefix := fmt.Sprintf("%s/%x/", name, digest[:8])
	if err := rf.checkRoom(ctx, prefix, len(archive)); err != nil {
		return err
	}
	var parts []string
	for part := range slices.Chunk(archive, snapshotPartBytes) {
		key := prefix + strconv.Itoa(len(parts))
		put := kernel.PutKeyCommand(keyspace.Snapshots, key, part, 0)
		if err := kernel.ApplyKeyCommand(ctx, rf.recorder, put); err != nil {
			return err
		}
		parts = append(parts, key)
	}
	return kernel.ApplyKeyCommand(ctx, rf.recorder,
		kernel.PutKeyCommand(keyspace.Snapshots, name, []byte(strings.Join(parts, " ")), 0))
}

// checkRoom returns an error if an archive of that size would exceed storedPartsMax. It replaces the parts that have
// the prefix, which an interrupted attempt has left. Nodes that store archives at the same time may exceed the limit
// together.
func (rf *RestorableFiles) checkRoom(ctx context.Context, prefix string, size int) error {
	keys, err := kernel.KeysOf(ctx, rf.Shared, keyspace.Snapshots, false)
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
func (rf *RestorableFiles) reserve(ctx context.Context, name string, actor id.Actor) error {
	return kernel.ApplyKeyCommand(ctx, rf.recorder,
		kernel.PutKeyCommand(keyspace.Uploads, name+"/"+actor.String(), kernel.MustEncode(rf.NodeRef()), 0))
}

// unreserve ends a reservation.
func (rf *RestorableFiles) unreserve(name string, actor id.Actor) {
	rf.recorder.Record(kernel.DeleteKeyCommand(keyspace.Uploads, name+"/"+actor.String(), 0), nil)
}

// reserved returns the names that have a reservation. It deletes the reservations of dead nodes.
func (rf *RestorableFiles) reserved(ctx context.Context) (map[string]bool, error) {
	keys, err := kernel.KeysOf(ctx, rf.Shared, keyspace.Uploads, true)
	names := make(map[string]bool)
	for _, key := range keys {
		if !rf.isAbandoned(ctx, key) || kernel.ApplyKeyCommand(ctx, rf.recorder,
			kernel.DeleteKeyCommand(keyspace.Uploads, key.GetKey(), key.GetVersion())) != nil {
			name, _, _ := strings.Cut(key.GetKey(), "/")
			names[name] = true
		}
	}
	return names, err
}

// isAbandoned reports whether the node that has written a reservation is known to be dead.
func (rf *RestorableFiles) isAbandoned(ctx context.Context, reservation *mobulav1.KeyRecord) bool {
	writer := new(mobulav1.NodeRef)
	if writer.UnmarshalVT(reservation.GetValue()) != nil || len(writer.GetNodeId()) != len(id.Node{}) {
		return true
	}
	if id.Node(writer.GetNodeId()) == rf.ID {
		return writer.GetEpoch() != rf.Config.Epoch
	}
	found, err := kernel.ReadRecord(ctx, rf.Shared,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: writer.GetNodeId()})
	return err == nil && (found.GetNode() == nil || deaths.Through(found.GetNode()) >= writer.GetEpoch())
}

// hasSnapshots reports whether the control plane is known to have all snapshots of a runtime environment.
func (rf *RestorableFiles) hasSnapshots(ctx context.Context, environment string) bool {
	return !slices.ContainsFunc(artifact.SnapshotsOf(environment), func(name string) bool {
		index, err := kernel.ReadKey(ctx, rf.Shared, keyspace.Snapshots, name)
		return err != nil || index == nil
	})
}

// provide loads the snapshots of an actor, and opens its program if this node has a copy. An error wraps errLacksFile
// unless it comes from the control plane.
func (rf *RestorableFiles) provide(ctx context.Context, o *ownerlessActor) error {
	if err := o.checkInterpreter(ctx, rf.workers.StartTool); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: %w", errLacksFile, err))
	}
	for _, name := range rf.artifacts.MissingSnapshots(artifact.Required(o.environment())) {
		if err := rf.loadSnapshot(ctx, name); err != nil {
			return err
		}
	}
	if !o.hello.GetSendsExecutable() {
		return nil
	}
	// The caller reports a missing program.
	if o.executable, _ = rf.artifacts.OpenProgram(o.hello.GetExecutableHash()); o.executable == nil {
		o.executable, _ = rf.artifacts.OpenKeptProgram(o.hello.GetExecutableHash())
	}
	return nil
}

// loadSnapshot creates a snapshot from its archive in the control plane.
func (rf *RestorableFiles) loadSnapshot(ctx context.Context, name string) error {
	archive, err := rf.loadParts(ctx, name)
	if errors.Is(err, errLacksFile) {
		return fmt.Errorf(
			"%w: neither this node nor the control plane has the directory %s of the actor's runtime environment",
			errLacksFile, name,
		)
	} else if err != nil {
		return err
	}
	if err := rf.artifacts.Unarchive(name, archive); err != nil {
		return fmt.Errorf("%w: unpack %s: %w", errLacksFile, name, err)
	}
	return nil
}

// loadParts returns the bytes that are stored under a name. An error wraps errLacksFile unless it comes from the
// control plane.
func (rf *RestorableFiles) loadParts(ctx context.Context, name string) (data []byte, err error) {
	index, err := kernel.ReadKey(ctx, rf.Shared, keyspace.Snapshots, name)
	if err != nil {
		return nil, err
	} else if index == nil {
		return nil, fmt.Errorf("%w: the key %s does not exist", errLacksFile, name)
	}
	for key := range strings.FieldsSeq(string(index.GetValue())) {
		part, err := kernel.ReadKey(ctx, rf.Shared, keyspace.Snapshots, key)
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
func (rf *RestorableFiles) CollectLater() {
	if rf.collecting {
		return
	}
	rf.collecting = rf.Loop.GoBackground(func() {
		select {
		case <-time.After(collectDelay):
		case <-rf.Ctx.Done():
			return
		}
		rf.Loop.Locked(func() { rf.collecting = false })
		ctx, cancel := context.WithTimeout(rf.Ctx, time.Minute)
		defer cancel()
		if err := rf.collect(ctx, time.Now().Add(-collectDelay)); err != nil && rf.Ctx.Err() == nil {
			rf.Log.Warn("cannot delete the files of dead detached actors", "error", err)
		}
	})
}

// collect deletes the stored snapshots and inputs that no spec needs. It also deletes such programs of this node if
// they were kept before a time.
func (rf *RestorableFiles) collect(ctx context.Context, before time.Time) error {
	stored, err := kernel.KeysOf(ctx, rf.Shared, keyspace.Snapshots, false)
	if err != nil {
		return err
	}
	needed, err := rf.reserved(ctx)
	if err != nil {
		return err
	}
	specs, err := kernel.KeysOf(ctx, rf.Shared, keyspace.RestorableActors, true)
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
			needed[name] = kernel.ApplyKeyCommand(ctx, rf.recorder,
				kernel.DeleteKeyCommand(keyspace.Snapshots, key.GetKey(), key.GetVersion())) != nil
		}
	}
	if !rf.Config.Persistent {
		return nil
	}
	return rf.dropPrograms(ctx, needed, before)
}

// dropPrograms deletes the programs that were kept before a time, unless they are needed or a backup holds them.
func (rf *RestorableFiles) dropPrograms(ctx context.Context, needed map[string]bool, before time.Time) error {
	digests, err := rf.artifacts.KeptPrograms()
	if err != nil {
		return err
	}
	if len(digests) > 0 {
		held, err := rf.holds.Held(ctx)
		if err != nil {
			return err
		}
		for _, digest := range digests {
			if held(actorfiles.ProgramPath(digest)) {
				needed[hex.EncodeToString(digest)] = true
			}
		}
	}
	return rf.artifacts.DropKeptPrograms(needed, before)
}

// CollectPrograms schedules collections while this node keeps programs, until it closes.
func (rf *RestorableFiles) CollectPrograms() {
	for tick := time.Tick(programInterval); ; {
		select {
		case <-rf.Ctx.Done():
			return
		case <-tick:
		}
		if digests, _ := rf.artifacts.KeptPrograms(); len(digests) > 0 { // The next write reports a bad folder.
			rf.Loop.Locked(rf.CollectLater)
		}
	}
}
