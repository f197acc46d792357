package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/stub"
)

// These stubs are not generated, because generated stubs register themselves when a program starts. Every driver in the
// mobula program, such as the proxy of Serve, would then get a worker that it does not need.
//
// A supervisor is the same build as its creator, but a later owner may have another version. So Poll and Stop must keep
// their signatures, and Poll exchanges JSON, to which fields may only be added.

const className = "mobula.dev/jobs.Supervisor"

type stubs struct {
	class                                 *stub.Class
	create, receive, describe, poll, stop *stub.Func
}

var registered = sync.OnceValue(func() stubs {
	// Two owners may poll and stop.
	class := stub.Actor(stub.ActorInfo{Name: className, Options: []mobula.Option{mobula.MaxConcurrency(4)}})
	method := func(
		info stub.MethodInfo, signature reflect.Type, call func(*supervisor, *stub.Args, *stub.Results) error,
	) *stub.Func {
		info.Name, info.Types = className+"."+info.Name, []reflect.Type{signature}
		info.Handler = func(_ context.Context, actor any, in *stub.Args, out *stub.Results) error {
			s, _ := actor.(*supervisor)
			return call(s, in, out)
		}
		return stub.Method(class, info)
	}
	return stubs{
		class: class,
		create: stub.Constructor(class, stub.ConstructorInfo{
			Name:    "mobula.dev/jobs.NewSupervisor",
			Params:  []string{"spec"},
			Types:   []reflect.Type{reflect.TypeFor[func(Spec)]()},
			Handler: handleCreate,
		}),
		receive: method(stub.MethodInfo{Name: "Receive", Params: []string{"name", "part"}},
			reflect.TypeFor[func(string, []byte)](), handleReceive),
		describe: method(stub.MethodInfo{Name: "Describe", Returns: 1},
			reflect.TypeFor[func() Process](), handleDescribe),
		poll: method(stub.MethodInfo{Name: "Poll", Params: []string{"cursor"}, Returns: 1},
			reflect.TypeFor[func([]byte) []byte](), handlePoll),
		stop: method(stub.MethodInfo{Name: "Stop"}, reflect.TypeFor[func()](), handleStop),
	}
})

func handleCreate(ctx context.Context, in *stub.Args) (any, error) {
	spec := stub.Next[Spec](in)
	if err := in.Err(); err != nil {
		return nil, err
	}
	return newSupervisor(ctx, spec)
}

func handleReceive(s *supervisor, in *stub.Args, out *stub.Results) error {
	name, part := stub.Next[string](in), stub.Next[[]byte](in)
	if err := in.Err(); err != nil {
		return err
	}
	if err := s.receive(name, part); err != nil {
		return out.Fail(err)
	}
	return out.Err()
}

func handleDescribe(s *supervisor, _ *stub.Args, out *stub.Results) error {
	stub.Set(out, s.process)
	return out.Err()
}

func handlePoll(s *supervisor, in *stub.Args, out *stub.Results) error {
	var c Cursor
	if err := errors.Join(json.Unmarshal(stub.Next[[]byte](in), &c), in.Err()); err != nil {
		return err
	}
	report, err := s.poll(c)
	if err != nil {
		return out.Fail(err)
	}
	text, _ := json.Marshal(report) // It has only strings and integers.
	stub.Set(out, text)
	return out.Err()
}

func handleStop(s *supervisor, _ *stub.Args, out *stub.Results) error {
	s.stop()
	return out.Err()
}

// Register makes the actor known to this process. Call it before mobula.Init and before mobula.Takeover.
func Register() { registered() }

// Handle refers to a supervisor.
type Handle struct{ mobula.Handle }

// Create creates a supervisor, and returns at once.
func Create(ctx context.Context, spec Spec, options ...mobula.Option) Handle {
	call := stub.NewCall(ctx, registered().create, 1, options)
	stub.Arg(call, spec)
	return Handle{stub.SubmitActor(call)}
}

// Find looks up a supervisor by its name.
func Find(ctx context.Context, name string, options ...mobula.Option) (Handle, error) {
	h, err := stub.GetActor(ctx, registered().class, name, options)
	return Handle{h}, err
}

// Receive sends the next part of a package, and waits until the supervisor has stored it.
func (h Handle) Receive(ctx context.Context, name string, part []byte) error {
	call := stub.NewMethodCall(ctx, h.Handle, registered().receive, 2, nil)
	stub.Arg(call, name)
	stub.Arg(call, part)
	ref := stub.Submit0(call)
	defer ref.Release()
	_, err := ref.Get(ctx)
	return err
}

// Describe returns the supervisor's process.
func (h Handle) Describe(ctx context.Context) (Process, error) {
	ref := stub.Submit1[Process](stub.NewMethodCall(ctx, h.Handle, registered().describe, 0, nil))
	defer ref.Release()
	return ref.Get(ctx)
}

// Poll returns what follows a cursor, and may be repeated. The first call starts the run, so it must follow all
// packages.
func (h Handle) Poll(ctx context.Context, c Cursor) (Report, error) {
	text, _ := json.Marshal(c) // It has only integers.
	call := stub.NewMethodCall(ctx, h.Handle, registered().poll, 1, nil)
	stub.Arg(call, text)
	ref := stub.Submit1[[]byte](call)
	defer ref.Release()
	var r Report
	text, err := ref.Get(ctx)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

// Stop asks the supervisor to stop the entrypoint, and returns at once. Poll tells the outcome.
func (h Handle) Stop(ctx context.Context) {
	stub.Submit0(stub.NewMethodCall(ctx, h.Handle, registered().stop, 0, nil))
}
