// Package takeover defines how one process starts another process in a Mobula role. The node manager starts its workers
// in this way, and a driver starts its embedded node.
//
// A role is passed as an inherited descriptor and a one-time secret. It never comes from the command line, and the
// environment contains nothing secret. Clients in every language follow these rules:
//
//   - MOBULA_ROLE is "worker", "node", "guard" or "zygote". MOBULA_ROLE_FD is the number of an inherited Unix stream
//     socket. MOBULA_ROLE_PROOF is the hexadecimal SHA-256 of the secret's 32 bytes. Standard input is empty.
//   - The socket holds one message: a big-endian four-byte length, followed by that number of bytes of JSON. The JSON
//     is {"version":1, "kind", "secret", "socket", "node", "job", "worker", "isolated", "settings"}. The ids and the
//     secret are hexadecimal.
//   - The process removes the three variables and marks the descriptor close-on-exec. It checks that the secret's
//     digest equals MOBULA_ROLE_PROOF, and that the kind equals MOBULA_ROLE. Until the secret is verified, it writes
//     nothing to the descriptor, which may belong to another program.
//   - If a check fails, the process prints the reason on standard error and exits with code 3. It never continues with
//     the user's program.
//   - When the process has taken over, it sends the byte 1. If it cannot serve the role, it sends the byte 2, a
//     four-byte length and a reason.
//   - After that, the socket is an ordinary connection that can carry a session. If it closes, the starter has exited,
//     and the process kills itself and its process group.
//
// The variables are gone after takeover, so a subprocess of user code does not become a worker.
//
// # Forked workers
//
// A zygote is an interpreter process that imports the modules that workers need, and then forks the workers. It takes
// over the role "zygote" as described above. Its socket then carries fork requests instead of a session (see package
// workerpool).
//
// A forked worker follows the same rules, but gets the descriptor and the proof from the fork request instead of the
// environment. It reads the role message from the descriptor, checks the secret and the kind, and answers 1 or 2.
package takeover

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

// The variables that carry a role. Users must not set them.
const (
	EnvRole  = "MOBULA_ROLE"
	EnvFD    = "MOBULA_ROLE_FD"
	EnvProof = "MOBULA_ROLE_PROOF"
)

const (
	// ExitCode is the exit code of a process that was given a role and could not take it over.
	ExitCode = 3
	// DefaultTimeout is the time within which a started process must take over. It is long because an overloaded
	// machine starts processes slowly. It does not delay the report of a process that has exited, because the exit
	// closes the descriptor.
	DefaultTimeout = time.Minute // limits.md: workerStart

	version = 1
	// messageMax limits the role message, so that it fits the socket's buffer before the reader has started.
	messageMax = 32 << 10
	reasonMax  = 4 << 10
	readyByte  = 1
	refuseByte = 2
	// ioTimeout limits the reading and writing of a role message, which normally does not block. It is long because the
	// process itself may be stalled after it has set the deadline.
	ioTimeout = DefaultTimeout
)

// Kind is the kind of role that a started process has.
type Kind string

// The kinds of process. A guard needs nothing from the program that it runs in: Take serves it and does not return. A
// zygote forks workers; no Go program takes over that role.
const (
	KindWorker Kind = "worker"
	KindNode   Kind = "node"
	KindGuard  Kind = "guard"
	KindZygote Kind = "zygote"
)

func (k Kind) valid() bool {
	return k == KindWorker || k == KindNode || k == KindGuard || k == KindZygote
}

// Secret proves to the starter that a connection comes from the process that it started. Each start has a new secret.
type Secret [32]byte

// NewSecret returns a random secret.
func NewSecret() Secret {
	var s Secret
	_, _ = rand.Read(s[:]) // Read never fails: crypto/rand terminates the process instead.
	return s
}

// String hides the secret from logs.
func (s Secret) String() string { return "[secret]" }

// GoString hides the secret from logs.
func (s Secret) GoString() string { return "[secret]" }

// MarshalText returns the hexadecimal form, for the role message.
func (s Secret) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, s[:]), nil }

// UnmarshalText reads the hexadecimal form.
func (s *Secret) UnmarshalText(b []byte) error {
	if len(b) != hex.EncodedLen(len(s)) {
		return fmt.Errorf("secret has %d characters, want %d", len(b), hex.EncodedLen(len(s)))
	}
	_, err := hex.Decode(s[:], b)
	return err
}

// proof returns the digest of the secret, which is safe to put in the environment.
func (s Secret) proof() string {
	sum := sha256.Sum256(s[:])
	return hex.EncodeToString(sum[:])
}

// Role is the information that a starter passes to the process that it starts.
type Role struct {
	Kind Kind
	// Secret is filled in by New and Prepare when it is zero.
	Secret Secret
	// Socket is the path of the node's session socket. It is empty when the session runs on the inherited descriptor
	// itself.
	Socket string
	Node   id.Node
	Job    id.Job
	Worker id.Worker
	// Isolated means that the worker has its own process, which can be killed without affecting other tasks.
	Isolated bool
	// Settings are for the client library of the started process. This package reads only the settings of a guard.
	Settings map[string]string
}

// ErrClosed means that the started process exited, or closed its descriptor, before it took over.
var ErrClosed = errors.New("the process ended, or closed its role descriptor, before it took over")

// TimeoutError says that a started process did not take over in time.
type TimeoutError struct {
	After time.Duration
}

func (e *TimeoutError) Error() string {
	return fmt.Sprintf("the process has not taken over its role within %v: is the machine overloaded, "+
		"does an init function of the program block, "+
		`or is zz_mobula_main_gen.go missing? Run "go generate ./..." and try again`, e.After)
}

// Timeout marks the error as a timeout, as package net does.
func (e *TimeoutError) Timeout() bool { return true }

// RefusedError carries the reason that the started process gave for not serving its role.
type RefusedError struct {
	Reason string
}

func (e *RefusedError) Error() string { return "the process refused its role: " + e.Reason }

// Exit reports on standard error that this process cannot take over its role, and exits with ExitCode.
func Exit(err error) {
	fmt.Fprintf(os.Stderr, "mobula: %v\n", err)
	exit(ExitCode)
}

// exit terminates the process. A process in a role cannot return instead, because the user's main function must not
// run.
func exit(code int) {
	os.Exit(code) //nolint:forbidigo // See above.
}

// Environ returns env without the variables that carry a role.
func Environ(env []string) []string {
	kept := make([]string, 0, len(env)+3)
	for _, kv := range env {
		name, _, _ := strings.Cut(kv, "=")
		if !Reserved(name) {
			kept = append(kept, kv)
		}
	}
	return kept
}

// Reserved reports whether an environment variable belongs to this package.
func Reserved(name string) bool {
	return name == EnvRole || name == EnvFD || name == EnvProof
}
