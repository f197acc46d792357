// Package actorfiles names the files in a node's directory that actors need for a restart.
package actorfiles

import (
	"encoding/hex"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// Programs is the folder of the Go programs. A file's name is the SHA-256 of its content, in hexadecimal.
	Programs = "programs"
	// Checkpoints is the folder of the large checkpoints.
	Checkpoints = "checkpoints"
)

// CheckpointName returns the name of the file that has a version of an actor's state.
func CheckpointName(actor []byte, version *mobulav1.CheckpointVersion) string {
	return fmt.Sprintf("%x-%d-%d.v1", actor, version.GetIncarnation(), version.GetSequence())
}

// CheckpointPath returns the path of that file in a node's directory.
func CheckpointPath(actor []byte, version *mobulav1.CheckpointVersion) string {
	return Checkpoints + "/" + CheckpointName(actor, version)
}

// ProgramPath returns the path of a program in a node's directory.
func ProgramPath(digest []byte) string { return Programs + "/" + hex.EncodeToString(digest) }
