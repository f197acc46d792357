package kernel_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

func TestAReplyThatDoesNotFitIsAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Control.Keys["tests\x00long"] = &mobulav1.KeyRecord{Key: "long", Value: make([]byte, wire.MaxPayload)}
		for i := range 9000 {
			name := fmt.Sprintf("many-%s-%d", strings.Repeat("x", 150), i)
			w.Control.Keys["tests\x00"+name] = &mobulav1.KeyRecord{Key: name, Version: 1}
		}
		d := w.Driver()
		for _, q := range []*mobulav1.Query{
			key(mobulav1.KeyValue_OP_GET, "long", ""), key(mobulav1.KeyValue_OP_LIST, "many", ""),
		} {
			if r := d.Ask(q); r.GetError() == nil {
				t.Errorf("%d entries", len(r.GetEntries()))
			}
		}
	})
}

func TestMoreQueriesThanAreUnderWayWaitTheirTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Silence()
		release := w.Control.Hold()
		const underWay, waitingBytes = 64, 64 << 20 // the limits of a session
		ask := func(value string) {
			d.Last.Query++
			q := key(mobulav1.KeyValue_OP_PUT, "k", value)
			q.Id = d.Last.Query
			d.Send(q)
		}
		unanswered := make(map[uint64]bool) // the queries that are within the limits
		for range 10 * underWay {
			ask("v")
			unanswered[d.Last.Query] = true
		}
		d.Silence()
		w.Locked(func(n *nodetest.Node) {
			for _, s := range n.Loop.AllSessions() {
				if s.Queries.UnderWay != underWay {
					t.Errorf("%d queries are under way", s.Queries.UnderWay)
				}
			}
		})
		for range waitingBytes >> 19 { // Each has half a MiB.
			ask(strings.Repeat("x", 1<<19))
		}
		const refused = mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL
		if r := nodetest.Expect[*mobulav1.Reply](d); r.GetError().GetKind() != refused || unanswered[r.GetId()] {
			t.Errorf("%v", r)
		}
		release()
		for len(unanswered) > 0 {
			r := nodetest.Expect[*mobulav1.Reply](d)
			if e := r.GetError(); e != nil && (e.GetKind() != refused || unanswered[r.GetId()]) {
				t.Fatalf("%v", r)
			}
			delete(unanswered, r.GetId())
		}
	})
}

func TestResourcesAndReasonsAreTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		waits := d.Submit(f, nodetest.Refs(c.Object(0)))
		queued := d.Submit(f)
		wk := w.Worker()
		wk.Executes(c)
		r := d.Ask(&mobulav1.Query{Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}}})
		if r.GetTotal()["CPU"] != kernel.Unit || r.GetAvailable()["CPU"] != 0 ||
			r.GetAvailable()["pump"] != 2*kernel.Unit {
			t.Errorf("%v", r)
		}
		for want, o := range map[string]nodetest.Call{"runs in process": c, "waits for 1 argument:": waits, "CPU": queued} {
			oid := o.Object(0)
			if r := d.Ask(&mobulav1.Query{
				Kind: &mobulav1.Query_Explain{Explain: &mobulav1.ExplainTask{ObjectId: oid[:]}},
			}); !strings.Contains(r.GetText(), want) {
				t.Errorf("%q, want %q", r.GetText(), want)
			}
		}
		if r := d.Ask(&mobulav1.Query{
			Kind: &mobulav1.Query_Explain{Explain: &mobulav1.ExplainTask{ObjectId: []byte{1}}},
		}); r.GetError() == nil {
			t.Errorf("%v", r)
		}
	})
}

func TestSessionsReadTheStateWithoutGRPC(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		call := func(method string, request []byte) *mobulav1.Reply {
			return d.Ask(&mobulav1.Query{
				Kind: &mobulav1.Query_State{State: &mobulav1.StateCall{Method: method, Request: request}},
			})
		}
		if r := call("ListJobs", nil); r.GetError() == nil {
			t.Errorf("a node without a state answered %v", r)
		}
		w.N.AttachState(stateapi.New(stateapi.Config{}))
		var jobs mobulav1.ListJobsResponse
		if r := call("ListJobs", nil); r.GetError() != nil || proto.Unmarshal(r.GetState(), &jobs) != nil ||
			len(jobs.GetJobs()) != 1 {
			t.Errorf("%v, %v", r, &jobs)
		}
		for method, request := range map[string]string{"ListNothing": "", "Shutdown": "", "ListTasks": "\xff"} {
			r := call(method, []byte(request))
			if r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
				t.Errorf("%s: %v", method, r)
			}
		}
	})
}
