package supervisor

import (
	"context"
	"reflect"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/stub"
)

// These stubs are not generated, because generated stubs register themselves when a program starts. Every driver in the mobula program, such
// as the proxy of Serve, would then get a worker that it does not need. The caller and the worker are always the same build.

const (
	className = "mobula.dev/jobs.Supervisor"
	// reportsAhead is how many reports may be unread. Beyond that, the entrypoint's writes block.
	reportsAhead = 16
)

type stubs struct{ create, receive, run, stop *stub.Func }

var registered = sync.OnceValue(func() stubs {
	class := stub.Actor(stub.ActorInfo{Name: className, Options: []mobula.Option{mobula.MaxConcurrency(2)}}) // Stop is called during Run.
	method := func(info stub.MethodInfo, signature reflect.Type, call func(*supervisor, *stub.Args, *stub.Results) error) *stub.Func {
		info.Name, info.Types = className+"."+info.Name, []reflect.Type{signature}
		info.Handler = func(_ context.Context, actor any, in *stub.Args, out *stub.Results) error {
			s, _ := actor.(*supervisor)
			return call(s, in, out)
		}
		return stub.Method(class, info)
	}
	return stubs{
		create: stub.Constructor(class, stub.ConstructorInfo{
			Name: "mobula.dev/jobs.NewSupervisor", Params: []string{"spec"}, Types: []reflect.Type{reflect.TypeFor[func(Spec)]()}, Handler: handleCreate,
		}),
		receive: method(stub.MethodInfo{Name: "Receive", Params: []string{"name", "part"}}, reflect.TypeFor[func(string, []byte)](), handleReceive),
		run: method(stub.MethodInfo{Name: "Run", Returns: 1, Stream: true, Options: []mobula.Option{mobula.Backpressure(reportsAhead)}},
			reflect.TypeFor[func() Report](), handleRun),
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

func handleRun(s *supervisor, _ *stub.Args, out *stub.Results) error { return stub.Yield(out, s.run()) }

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

// Run runs the entrypoint. It is called once, after all packages have been sent.
func (h Handle) Run(ctx context.Context) mobula.Stream[Report] {
	return stub.SubmitStream[Report](stub.NewMethodCall(ctx, h.Handle, registered().run, 0, nil))
}

// Stop asks the supervisor to stop the entrypoint, and returns at once. The stream of Run tells the outcome.
func (h Handle) Stop(ctx context.Context) {
	stub.Submit0(stub.NewMethodCall(ctx, h.Handle, registered().stop, 0, nil))
}
