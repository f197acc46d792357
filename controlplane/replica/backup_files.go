package replica

import (
	"encoding/hex"
	"fmt"
	"path"
	"strings"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// ActorFile is a file that a detached actor needs for its restart, and that a backup does not contain.
type ActorFile struct {
	// Path is relative to the directory of a node.
	Path string `json:"path"`
	// Actor is the actor's name. For an actor without one, it is its class.
	Actor string `json:"actor"`
}

// actorFilesOf lists the Go programs and the large checkpoints of the actors that have a spec.
func actorFilesOf(v *state.View) (files []ActorFile, err error) {
	specs, err := v.Records(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.RestorableActors})
	if err != nil {
		return nil, fmt.Errorf("list the detached actors: %w", err)
	}
	for record := range specs {
		name, isNext := strings.CutSuffix(record.GetKey().GetKey(), keyspace.NextSpec)
		aid, _ := hex.DecodeString(name) // No actor has a malformed id.
		found, _ := v.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: aid})
		if found.GetActor() == nil || isNext { // If the new code is missing, the earlier code continues.
			continue
		}
		actor := found.GetActor().GetName()
		if actor == "" {
			actor = found.GetActor().GetClass()
		}
		if digest := programOf(record.GetKey().GetValue()); len(digest) > 0 {
			files = append(files, ActorFile{path.Join(actorfiles.Programs, hex.EncodeToString(digest)), actor})
		}
		found, _ = v.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: aid}) // The id is valid.
		if saved := found.GetCheckpoint().GetState(); saved.GetSize() > 0 {
			name := actorfiles.CheckpointName(aid, saved.GetVersion())
			files = append(files, ActorFile{path.Join(actorfiles.Checkpoints, name), actor})
		}
	}
	return files, nil
}

// programOf returns the digest of the Go program in a spec. It returns nil if there is none, or if the spec is
// malformed, which the node that restarts the actor reports.
func programOf(encoded []byte) []byte {
	spec, hello := new(mobulav1.DetachedActor), new(mobulav1.Hello)
	if spec.UnmarshalVT(encoded) != nil || hello.UnmarshalVT(spec.GetHello()) != nil || !hello.GetSendsExecutable() {
		return nil
	}
	return hello.GetExecutableHash()
}
