package gateway

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway/gatewaytest"
)

func methodOf(t *testing.T, request proto.Message) *Method {
	t.Helper()
	m, err := For(request)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestOnlyListedMethodsCanBeCalled(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"Shutdown", "RemoveServer", "Backup", "CreateToken", "ApplyCommands", "", "../Shutdown",
	} {
		if _, err := Lookup(name); err == nil {
			t.Errorf("%q can be called", name)
		}
	}
	var writes []string
	for name, m := range methods() {
		if m.Writes {
			writes = append(writes, name)
		}
		if request, err := m.ParseRequest(nil); err != nil || methodOf(t, request) != m || m.response == nil {
			t.Errorf("%s does not have its own messages: %v", name, err)
		}
	}
	if slices.Sort(writes); !slices.Equal(writes, []string{"Drain", "Stop"}) {
		t.Errorf("the methods that need the role write are %v", writes)
	}
}

func TestAViewerCannotChooseTheRequester(t *testing.T) {
	t.Parallel()
	request, err := methodOf(t, &mobulav1.StopRequest{}).ParseRequest([]byte(`{"requester": "the boss"}`))
	if want := (&mobulav1.StopRequest{Requester: requester}); err != nil || !proto.Equal(request, want) {
		t.Errorf("got %v, %v", request, err)
	}
}

func TestValuesOfEnvVarsAreHidden(t *testing.T) {
	t.Parallel()
	for env, want := range map[string]string{
		`{"env_vars": {"KEY": "secret"}, "pip": ["x"]}`: `{"env_vars":{"KEY":"(hidden)"},"pip":["x"]}`,
		`{"env_v\u0061rs": {"KEY": ["secret"]}}`:        `{"env_vars":{"KEY":"(hidden)"}}`,
		`{"env_vars": {"KEY": "secr`:                    `{"env_vars":"(hidden)"}`,
		`{"env_vars": "KEY=secret"}`:                    `{"env_vars":"(hidden)"}`,
		`{"pip": ["x"]}`:                                `{"pip": ["x"]}`,
		``:                                              ``,
	} {
		g := New(gatewaytest.Node(func(_ context.Context, request proto.Message) (proto.Message, error) {
			if _, one := request.(*mobulav1.GetTaskRequest); one {
				return &mobulav1.GetTaskResponse{Task: &mobulav1.TaskInfo{RuntimeEnv: env}}, nil
			}
			return &mobulav1.ListActorsResponse{Actors: []*mobulav1.ActorInfo{{}, {RuntimeEnv: env}}}, nil
		}))
		for request, expected := range map[proto.Message]proto.Message{
			&mobulav1.GetTaskRequest{}: &mobulav1.GetTaskResponse{Task: &mobulav1.TaskInfo{RuntimeEnv: want}},
			&mobulav1.ListActorsRequest{}: &mobulav1.ListActorsResponse{
				Actors: []*mobulav1.ActorInfo{{}, {RuntimeEnv: want}},
			},
		} {
			if got, err := g.Call(t.Context(), methodOf(t, request), request); err != nil ||
				!proto.Equal(got, expected) {
				t.Errorf("%s: got %v, %v; want %v", env, got, err, expected)
			}
		}
	}
}

func TestANodeThatDoesNotAnswerIsExplained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := New(gatewaytest.Node(func(ctx context.Context, _ proto.Message) (proto.Message, error) {
			<-ctx.Done()
			return nil, status.FromContextError(ctx.Err()).Err()
		}))
		for _, c := range []struct {
			request proto.Message
			after   time.Duration
			says    string
		}{
			{&mobulav1.ListJobsRequest{}, callTimeout, "may have no leader."},
			{&mobulav1.SampleStacksRequest{DurationMs: 60_000}, callTimeout + time.Minute, "may have no leader."},
			{&mobulav1.StopRequest{}, callTimeout, "may have been carried out."},
		} {
			start := time.Now()
			_, err := g.Call(t.Context(), methodOf(t, c.request), c.request)
			if e := AsError(err); e.Code != DeadlineExceeded || !strings.HasSuffix(e.Message, c.says) ||
				time.Since(start) != c.after {
				t.Errorf("%T: %+v after %v", c.request, e, time.Since(start))
			}
		}
	})
}

func TestTheNodesOwnRefusalAsksForNoLogin(t *testing.T) {
	t.Parallel()
	if e := describe(methodOf(t, &mobulav1.ListJobsRequest{}),
		status.New(codes.Unauthenticated, "wrong token")); e.Code != Internal {
		t.Errorf("got %+v", e)
	}
}

func TestViewersShareAReadForASecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		s := Share(New(gatewaytest.Node(func(context.Context, proto.Message) (proto.Message, error) {
			calls.Add(1)
			time.Sleep(shareFor / 10)
			return nil, nil
		})))
		defer s.Close()
		step := func(what string, request proto.Message, viewers int, want int64) {
			t.Helper()
			var all sync.WaitGroup
			m := methodOf(t, request)
			for range viewers {
				all.Go(func() {
					if _, err := s.Call(t.Context(), m, request); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
			if got := calls.Swap(0); got != want {
				t.Errorf("%s: the node got %d calls, want %d", what, got, want)
			}
		}
		read := &mobulav1.ListJobsRequest{}
		step("at the same time", read, 100, 1)
		step("soon after", read, 1, 0)
		step("another request", &mobulav1.ListJobsRequest{Limit: 1}, 1, 1)
		time.Sleep(shareFor)
		step("after a second", read, 1, 1)
		step("writes", &mobulav1.DrainRequest{}, 2, 2)
		step("after a write", read, 1, 1)
		time.Sleep(2 * shareFor)
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.answers) != 0 || s.keptBytes != 0 {
			t.Errorf("%d answers of %d bytes are left", len(s.answers), s.keptBytes)
		}
	})
}

func TestCallsInProgressAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := Share(New(gatewaytest.Node(func(ctx context.Context, request proto.Message) (proto.Message, error) {
			if _, stops := request.(*mobulav1.StopRequest); stops {
				return nil, nil
			}
			<-ctx.Done()
			return nil, status.FromContextError(ctx.Err()).Err()
		})))
		m := methodOf(t, &mobulav1.ListJobsRequest{})
		gone, leave := context.WithCancel(t.Context())
		leave()
		for i := range uint32(callsMax) {
			if _, err := s.Call(gone, m, &mobulav1.ListJobsRequest{Limit: i}); AsError(err).Code != Unavailable {
				t.Fatalf("a viewer who left got %v", err)
			}
		}
		if _, err := s.Call(t.Context(), m,
			&mobulav1.ListJobsRequest{Limit: callsMax}); AsError(err).Code != ResourceExhausted {
			t.Errorf("one call too many got %v", err)
		}
		if _, err := s.Call(t.Context(), methodOf(t, &mobulav1.StopRequest{}), &mobulav1.StopRequest{}); err != nil {
			t.Errorf("the readers keep a job from being stopped: %v", err)
		}
		start := time.Now()
		if s.Close(); time.Since(start) != 0 {
			t.Errorf("Close waited %v for the node", time.Since(start))
		}
	})
}
