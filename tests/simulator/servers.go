package simulator

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/members"
	cpservice "github.com/mobula-dev/mobula/controlplane/service"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/tests/simulator/network"
)

// serverAddresses are the servers that the nodes know. They all lead to one shard in memory, because Raft has a
// simulation of its own.
var serverAddresses = []string{"server1", "server2", "server3"}

var errNoLeader = status.Error(codes.Unavailable, "there is no leader")

// servers is the control plane. It calls the product's handlers without gRPC.
type servers struct {
	*shardcore.Memory
	clock   *network.Scheduler
	history *history
	wiring  *wiring
	members *members.Members
	handler any
	methods map[string]grpc.MethodHandler
	streams map[string]grpc.StreamHandler

	outages int // the servers have no leader while it is not 0
	term    uint64
	sender  *node // the node whose request is being handled, or nil
}

func newServers(clock *network.Scheduler, h *history, wr *wiring) *servers {
	s := &servers{Memory: shardcore.NewMemory(historyBytes(clock)), clock: clock, history: h, wiring: wr, term: 1}
	s.members = members.Open(s, lease.Shortest+lease.Margin, slog.New(logHandler{h.trace, "servers"}))
	mobulav1.RegisterControlPlaneServiceServer(s, cpservice.New(cpservice.Alone(s), s.members, 0))
	return s
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *servers) RegisterService(d *grpc.ServiceDesc, handler any) {
	s.handler, s.methods, s.streams = handler, make(map[string]grpc.MethodHandler), make(map[string]grpc.StreamHandler)
	for _, m := range d.Methods {
		s.methods["/"+d.ServiceName+"/"+m.MethodName] = m.Handler
	}
	for _, m := range d.Streams {
		s.streams["/"+d.ServiceName+"/"+m.StreamName] = m.Handler
	}
}

// Status implements shardcore.Local.
func (s *servers) Status() shardcore.Status {
	return shardcore.Status{Applied: s.Applied(), Term: s.term, Leader: s.outages == 0}
}

// Apply implements shardcore.Local. It notes the deaths of nodes, and checks that a dead node changes nothing.
func (s *servers) Apply(ctx context.Context, batch *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	before := s.Stale()
	result, err := s.Memory.Apply(ctx, batch)
	if err != nil {
		return nil, err
	}
	after := s.Stale()
	s.history.noteRecordedGroups(after)
	noteRecordedActors(s.history, s.sender, batch, result.GetResults())
	if s.sender != nil {
		s.history.trace.commands(s.sender, batch, result.GetResults())
		checkRepetition(s.history, s.sender, batch)
		s.history.checkDeadSender(s.sender, before, after)
	}
	checkKeptStates(s.history, after)
	for _, n := range s.history.nodes {
		if n.declaredDead == 0 && before.Alive(n.ref) && !after.Alive(n.ref) {
			n.declaredDead = s.clock.Now()
			s.history.event("%v is declared dead", n)
		}
	}
	return result, nil
}

// handle answers one call of a node.
func (s *servers) handle(from *node, method string, request []byte) (message, error) {
	if s.outages > 0 {
		return nil, errNoLeader
	}
	s.sender = from
	reply, err := s.methods[method](s.handler, context.Background(), func(m any) error {
		return asMessage(m).UnmarshalVT(request)
	}, nil)
	if s.sender = nil; err != nil {
		return nil, err
	}
	if beat, ok := reply.(*mobulav1.BeatResponse); ok {
		beat.Servers = serverAddresses
	}
	return asMessage(reply), nil
}

// reportExit is the report of a guard whose node has died. A guard tries only once.
func (s *servers) reportExit(n *node) {
	if s.outages > 0 || !s.wiring.connects(n.machine, nil) {
		return
	}
	s.declareDead(n, "its process has died")
}

func (s *servers) declareDead(n *node, why string) {
	cause := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Message: why, Node: n.ref}
	s.applyAlone(&mobulav1.Command{
		Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: &mobulav1.MarkNodeDead{Ref: n.ref, Cause: cause}},
	})
}

// applyClaims commits some claims of a node before the rest of their batch.
func (s *servers) applyClaims(from *node, claims []*mobulav1.LineageRecord) {
	if s.outages == 0 && !from.isDown() {
		s.applyAlone(&mobulav1.Command{
			Kind: &mobulav1.Command_PutLineage{PutLineage: &mobulav1.PutLineage{Records: claims}},
		})
	}
}

// applyAlone applies a command in a batch of its own, which no node has sent.
func (s *servers) applyAlone(c *mobulav1.Command) {
	c.Sequence = 1
	_, err := s.Apply(context.Background(),
		&mobulav1.Batch{ClientId: []byte(rand.Text()[:16]), Commands: []*mobulav1.Command{c}})
	must(err)
}

// beginOutage leaves the servers without a leader, and returns the function that elects one.
func (s *servers) beginOutage() (end func()) {
	s.outages++
	for _, n := range s.history.nodes {
		n.client.breakStreams()
	}
	return func() {
		s.outages--
		s.term++
	}
}

func (s *servers) close() {
	s.members.Close()
	s.Close()
}

// must stops the process at an error that only a fault of the simulator itself can cause.
func must(err error) {
	if err != nil {
		panic("invariant: " + err.Error())
	}
}

// noteRecordedActors notes the actors whose records a batch has created, and those that its sender has inherited.
func noteRecordedActors(h *history, sender *node, batch *mobulav1.Batch, results []*mobulav1.CommandResult) {
	for i, r := range results {
		if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
			continue
		}
		if m := batch.GetCommands()[i].GetInheritActor(); m != nil {
			if x := h.byID[id.Task(m.GetActorId())]; x != nil && !slices.Contains(x.heirs, sender) {
				x.heirs = append(x.heirs, sender)
			}
		}
		if m := batch.GetCommands()[i].GetCreateActor(); m != nil {
			if x := h.byID[id.Task(m.GetActorId())]; x != nil {
				x.recorded = true
			}
		}
	}
}
