package view_test

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestInvalidLogRequestsAreRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logs, err := logdir.Open(filepath.Join(t.TempDir(), "logs"), logdir.Limits{})
		if err != nil {
			t.Fatal(err)
		}
		w := nodetest.Open(t, func(c *kernel.Config) { c.Logs = logs })
		state, without := stateapi.New(stateapi.Config{}), stateapi.New(stateapi.Config{})
		w.N.AttachState(state)
		nodetest.BareNode().AttachState(without)
		nobody := make([]byte, id.TaskSize)
		for name, c := range map[string]struct {
			request *mobulav1.ReadLogRequest
			want    codes.Code
		}{
			"nothing":        {&mobulav1.ReadLogRequest{}, codes.InvalidArgument},
			"two":            {&mobulav1.ReadLogRequest{WorkerId: nobody, Pid: 1}, codes.InvalidArgument},
			"a short id":     {&mobulav1.ReadLogRequest{ActorId: []byte("short")}, codes.InvalidArgument},
			"a long name":    {&mobulav1.ReadLogRequest{Name: strings.Repeat("x", 1000)}, codes.InvalidArgument},
			"another file":   {&mobulav1.ReadLogRequest{Name: "../token"}, codes.NotFound},
			"no such log":    {&mobulav1.ReadLogRequest{Name: "nothing"}, codes.NotFound},
			"no such task":   {&mobulav1.ReadLogRequest{TaskId: nobody}, codes.NotFound},
			"no such actor":  {&mobulav1.ReadLogRequest{ActorId: nobody}, codes.NotFound},
			"no such worker": {&mobulav1.ReadLogRequest{WorkerId: nobody}, codes.NotFound},
			"no such pid":    {&mobulav1.ReadLogRequest{Pid: 1}, codes.NotFound},
		} {
			if _, err := state.ReadLog(t.Context(), c.request); status.Code(err) != c.want {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		}
		if _, err := state.ListLogs(t.Context(),
			&mobulav1.ListLogsRequest{Glob: "["}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a malformed pattern: %v", err)
		}
		if _, err := without.ListLogs(t.Context(),
			&mobulav1.ListLogsRequest{}); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a node that keeps no logs: %v", err)
		}
	})
}

func TestEventsAreListedNewestFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		state := stateapi.New(stateapi.Config{})
		w.N.AttachState(state)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor))
		k := w.Worker()
		k.Done(k.Executes(made), "made")
		d.Result(made, 0)
		k.Crash()
		wait.UntilMet(t, func() string {
			r, err := state.ListEvents(t.Context(), &mobulav1.ListEventsRequest{})
			if err != nil {
				return err.Error()
			}
			found := make(map[mobulav1.EventSource]*mobulav1.EventInfo)
			for i, e := range r.GetEvents() {
				found[e.GetSource()] = e
				if i > 0 && r.GetEvents()[i-1].GetUnixNs() < e.GetUnixNs() {
					return "they are not in order"
				}
			}
			for _, source := range []mobulav1.EventSource{
				mobulav1.EventSource_EVENT_SOURCE_WORKER, mobulav1.EventSource_EVENT_SOURCE_ACTOR,
			} {
				if e := found[source]; e.GetSeverity() != mobulav1.EventSeverity_EVENT_SEVERITY_ERROR ||
					e.GetPid() != int32(k.Process.PID()) || e.GetMessage() == "" {
					return "there is no " + source.String() + " of the crash"
				}
			}
			return ""
		})
	})
}
