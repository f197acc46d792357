package replica

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// storedActor is an actor of a backup that has a spec.
type storedActor struct {
	id      []byte
	name    string // its class if it has no name
	durable bool
	group   []byte             // the id of its placement group, or nil
	files   []backupfiles.File // its Go program and its large state
}

// storedActorsOf lists the actors that have a spec.
func storedActorsOf(v *state.View) (actors []storedActor, err error) {
	specs, err := v.Records(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.RestorableActors})
	if err != nil {
		return nil, fmt.Errorf("list the detached actors: %w", err)
	}
	for key := range specs {
		name, isNext := strings.CutSuffix(key.GetKey().GetKey(), keyspace.NextSpec)
		aid, _ := hex.DecodeString(name) // No actor has a malformed id.
		found, _ := v.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: aid})
		record := found.GetActor()
		if record == nil || isNext { // If the new code is missing, the earlier code continues.
			continue
		}
		program, group := parseSpec(key.GetKey().GetValue())
		a := storedActor{
			id: aid, name: cmp.Or(record.GetName(), record.GetClass()), durable: record.GetDurable(), group: group,
		}
		if len(program) > 0 {
			a.files = append(a.files, backupfiles.File{Path: actorfiles.ProgramPath(program), Digest: program})
		}
		found, _ = v.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: aid}) // The id is valid.
		if saved := found.GetCheckpoint().GetState(); saved.GetSize() > 0 {
			a.files = append(a.files, backupfiles.File{
				Path: actorfiles.CheckpointPath(aid, saved.GetVersion()), Digest: saved.GetDigest(),
				Size: saved.GetSize(), Places: saved.GetPlaces(),
			})
		}
		actors = append(actors, a)
	}
	return actors, nil
}

// parseSpec returns the digest of the Go program in a spec, and the id of its placement group. Each is nil if there is
// none, or if the spec is malformed, which the node that restarts the actor reports.
func parseSpec(encoded []byte) (program, group []byte) {
	spec, hello, template := new(mobulav1.DetachedActor), new(mobulav1.Hello), new(mobulav1.Template)
	if spec.UnmarshalVT(encoded) != nil {
		return nil, nil
	}
	if hello.UnmarshalVT(spec.GetHello()) == nil && hello.GetSendsExecutable() {
		program = hello.GetExecutableHash()
	}
	if template.UnmarshalVT(spec.GetTemplate()) == nil {
		group = template.GetOptions().GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()
	}
	return program, group
}

// filesOf returns the files of some actors. A program that several of them share is listed once.
func filesOf(actors []storedActor) (files []backupfiles.File) {
	listed := make(map[string]bool)
	for _, a := range actors {
		for _, f := range a.files {
			if !listed[f.Path] {
				listed[f.Path], files = true, append(files, f)
			}
		}
	}
	return files
}

// neededBy returns the keys and the placement groups that some actors need for their restart. All snapshots count as
// needed. The first node deletes those that no spec names.
func neededBy(actors []storedActor) state.Spared {
	specs, groups := make(map[string]bool), make(map[string]bool)
	for _, a := range actors {
		specs[hex.EncodeToString(a.id)], groups[string(a.group)] = true, true
	}
	return state.Spared{Groups: groups, Key: func(namespace, key string) bool {
		return namespace == keyspace.Snapshots && len(actors) > 0 ||
			namespace == keyspace.RestorableActors && specs[strings.TrimSuffix(key, keyspace.NextSpec)]
	}}
}
