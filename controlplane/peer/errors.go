package peer

import (
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// The reasons for which a server is not admitted.
var (
	// ErrRemoved says that the cluster has removed the server.
	ErrRemoved = errors.New(
		"the server was removed from its cluster, or replaced; it can join as a new server with an empty directory",
	)
	// ErrOldDirectory says that the server has lost log entries that it had acknowledged.
	ErrOldDirectory = errors.New(
		"the server's directory is an old copy, and must not vote; with an empty one it can join as a new server",
	)
	// ErrDuplicate says that two processes claim to be the same server.
	ErrDuplicate = errors.New(
		"the server is already running: was its directory copied? With an empty one it can join as a new server",
	)
	// ErrOtherCluster says that two servers belong to different clusters.
	ErrOtherCluster = errors.New("the server's directory belongs to another cluster")
)

// ErrUnreached is matched by the error of a call that was not sent.
var ErrUnreached = errors.New("server not reached")

// kinds are the errors that keep their identity from one server to another.
var kinds = map[peerv1.FailureKind]error{
	peerv1.FailureKind_FAILURE_KIND_REMOVED:       ErrRemoved,
	peerv1.FailureKind_FAILURE_KIND_OLD_DIRECTORY: ErrOldDirectory,
	peerv1.FailureKind_FAILURE_KIND_TWIN:          ErrDuplicate,
	peerv1.FailureKind_FAILURE_KIND_OTHER_CLUSTER: ErrOtherCluster,
	peerv1.FailureKind_FAILURE_KIND_BUSY:          shardcore.ErrBusy,
	peerv1.FailureKind_FAILURE_KIND_DISK_FULL:     shardcore.ErrDiskFull,
}

// remoteError is an error that another server returned.
type remoteError struct{ failure *peerv1.Failure }

// Error returns the other server's message.
func (e *remoteError) Error() string { return e.failure.GetMessage() }

// Unwrap returns the error of its kind, if there is one.
func (e *remoteError) Unwrap() error { return kinds[e.failure.GetKind()] }

func failureOf(err error) *peerv1.Failure {
	f := &peerv1.Failure{Message: err.Error()}
	if s, ok := status.FromError(err); ok {
		f = &peerv1.Failure{Kind: peerv1.FailureKind_FAILURE_KIND_STATUS, Code: uint32(s.Code()), Message: s.Message()}
	}
	for kind, known := range kinds {
		if errors.Is(err, known) {
			f.Kind = kind
		}
	}
	f.Message = strings.ToValidUTF8(f.GetMessage(), "?")
	return f
}

func errorOf(f *peerv1.Failure) error {
	if f.GetKind() == peerv1.FailureKind_FAILURE_KIND_STATUS && codes.Code(f.GetCode()) != codes.OK {
		return status.Error(codes.Code(f.GetCode()), f.GetMessage())
	}
	return &remoteError{f}
}
