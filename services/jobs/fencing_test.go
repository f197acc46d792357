package jobs

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"testing"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// fakeNode answers ListWorkers, and notes the actors that it is asked to kill.
type fakeNode struct {
	grpc.ClientConnInterface
	workers []*mobulav1.WorkerInfo
	missing []*mobulav1.MissingNode
	killed  [][]byte
}

func (n *fakeNode) Invoke(_ context.Context, _ string, request, answer any, _ ...grpc.CallOption) error {
	if list, ok := answer.(*mobulav1.ListWorkersResponse); ok {
		list.Workers, list.Coverage = n.workers, &mobulav1.Coverage{Missing: n.missing}
	}
	if stop, ok := request.(*mobulav1.StopRequest); ok {
		n.killed = append(n.killed, stop.GetActorId())
	}
	return nil
}

func idOf(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 16) }

func mustApply(t *testing.T, s *service, c *mobulav1.Command) {
	t.Helper()
	if results, err := s.store.keys.Apply(t.Context(), c); err != nil ||
		results[0].GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
		t.Fatalf("%v: %v, %v", c, results, err)
	}
}

// addSupervisors records a node with detached actors, whose ids count from 1.
func addSupervisors(t *testing.T, s *service, names ...string) (*fakeNode, *mobulav1.NodeRef) {
	t.Helper()
	node, ref := new(fakeNode), &mobulav1.NodeRef{NodeId: idOf(1), Epoch: 1}
	s.host.Conn = node
	mustApply(t, s, &mobulav1.Command{
		Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: ref}},
	})
	mustApply(t, s, &mobulav1.Command{
		Kind: &mobulav1.Command_StartJob{
			StartJob: &mobulav1.StartJob{
				JobId: idOf(1), Node: ref, Namespace: "a", Language: mobulav1.Language_LANGUAGE_GO,
			},
		},
	})
	for i, name := range names {
		actor := &mobulav1.CreateActor{
			ActorId:   idOf(i + 1),
			JobId:     idOf(1),
			Node:      ref,
			Class:     "a",
			Name:      name,
			Namespace: supervisorNames,
			Detached:  true,
		}
		mustApply(t, s, &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: actor}})
	}
	return node, ref
}

func TestASupervisorHasExitedOnlyWithAProof(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	node, ref := addSupervisors(t, s, "a", "b")
	sup := submission.Supervisor{Actor: hex.EncodeToString(idOf(1)), Host: ownerOf(ref), PID: 7}
	want := func(exited bool, when string) {
		t.Helper()
		if hasExited(t.Context(), s.host, sup) != exited {
			t.Errorf("%s: want %v", when, exited)
		}
	}
	want(true, "its node has no such worker")
	node.workers = []*mobulav1.WorkerInfo{{Pid: 7}}
	want(false, "its process runs")
	node.workers, node.missing = nil, []*mobulav1.MissingNode{{NodeId: ref.GetNodeId()}}
	want(false, "its node does not answer")
	crashed := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Node: ref}
	mustApply(t, s, &mobulav1.Command{
		Kind: &mobulav1.Command_MarkActorDead{
			MarkActorDead: &mobulav1.MarkActorDead{ActorId: idOf(1), Incarnation: 1, Cause: crashed},
		},
	})
	want(true, "its node has recorded its death")
	sup.Actor = hex.EncodeToString(idOf(2))
	mustApply(t, s, &mobulav1.Command{
		Kind: &mobulav1.Command_EndActor{EndActor: &mobulav1.EndActor{ActorId: idOf(2), NoRestart: true}},
	})
	want(false, "a kill is on its way")
	mustApply(t, s, &mobulav1.Command{
		Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: &mobulav1.MarkNodeDead{Ref: ref, Cause: crashed}},
	})
	want(true, "its node is dead")
}

func TestASweepKillsOnlyTheSupervisorsThatNoRecordNeeds(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	before := submission.New(submission.Request{SubmissionID: "a", CPUs: 1}, "UID", s.self, 1)
	after, _ := before.Apply(submission.TakenOver{})
	must(t, s.store.create(t.Context(), after))
	node, _ := addSupervisors(t, s, before.SupervisorName(1), after.SupervisorName(1))
	w := sweeper{host: s.host, packages: s.storedPackages, records: scanner{store: s.store}}
	must(t, w.sweep(t.Context()))
	// Such a record may need any supervisor.
	_, err := s.store.keys.Put(t.Context(), "a", []byte(`{"version":3}`), keystore.Any)
	must(t, errors.Join(err, w.sweep(t.Context())))
	if len(node.killed) != 1 || !bytes.Equal(node.killed[0], idOf(1)) {
		t.Errorf("%x were killed", node.killed)
	}
}
