package mobula

import (
	"context"
	"errors"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// Handle refers to an actor of any class. Generated handles embed it. It may be copied, passed to calls and sent inside
// values. The actor stops when no handle of it is left anywhere. The zero Handle is empty, and using it is an error.
type Handle struct { //nolint:recvcheck // only the codec's decoding needs a pointer
	actor *session.Actor
	err   error
}

// ID returns the actor's id in hexadecimal, or "" for an empty handle.
func (h Handle) ID() string {
	if h.actor == nil {
		return ""
	}
	return h.actor.ID().String()
}

// Class returns the actor's class, "import/path.Type", or "" for an empty handle.
func (h Handle) Class() string {
	if h.actor == nil {
		return ""
	}
	return h.actor.Class
}

// WaitReady waits until the actor's constructor has run, and returns its error if it failed.
func (h Handle) WaitReady(ctx context.Context) error {
	if err := h.check(); err != nil {
		return public(err)
	}
	a, err := core.Follow(ctx, h.actor)
	if err != nil {
		return public(err)
	}
	rt, err := core.RuntimeOf(ctx, a.Object.Session())
	if err != nil {
		return public(err)
	}
	_, err = core.Get[any](ctx, rt, a.Object)
	return public(err)
}

var errNoActor = errors.New("the actor handle is empty: get one from a constructor's stub, or receive one in a value")

func (h Handle) check() error {
	switch {
	case h.err != nil:
		return h.err
	case h.actor == nil:
		return errNoActor
	default:
		return nil
	}
}

// Actor is any generated handle, or a Handle.
type Actor interface{ handle() Handle }

func (h Handle) handle() Handle { return h }

// Kill kills an actor immediately and permanently. Queued calls fail, and the outcome of running calls is unknown.
func Kill(a Actor) error { return kill(a, true) }

// KillRestart kills an actor immediately, and restarts it if it has restarts left. A constructor that runs in a shared
// process finishes first. If the actor still waits for its process, KillRestart does nothing.
func KillRestart(a Actor) error { return kill(a, false) }

func kill(a Actor, noRestart bool) error {
	h := a.handle()
	if err := h.check(); err != nil {
		return public(err)
	}
	current, err := core.Follow(context.Background(), h.actor)
	if err != nil {
		return public(err)
	}
	return public(current.Object.Session().Kill(current, noRestart))
}

// MobulaEncodeRef lets handles be sent inside values. It is for the codec.
func (h Handle) MobulaEncodeRef() (codec.Ref, error) {
	if h.err != nil {
		return codec.Ref{}, h.err
	}
	if h.actor == nil {
		return codec.Ref{}, nil
	}
	return codec.Ref{
		ID:      h.actor.Object.ID(),
		Kind:    codec.RefActor,
		Class:   h.actor.Class,
		Session: h.actor.Object.Session(),
		Hold:    h.actor.Object,
	}, nil
}

// MobulaDecodeRef is for the codec.
func (h *Handle) MobulaDecodeRef(src codec.RefSource, from codec.Ref) error {
	a, err := core.DecodeActor(src, from)
	h.actor = a
	return err
}

// HandleOf returns the handle of an actor, or of an error. It is for package stub.
func HandleOf(a *session.Actor, err error) Handle { return Handle{actor: a, err: err} }

// ActorOf returns the actor that a handle refers to. It is for package stub.
func ActorOf(h Handle) (*session.Actor, error) { return h.actor, h.check() }
