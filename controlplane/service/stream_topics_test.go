package service

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/mobula-dev/mobula/controlplane/shard"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

func nodeTopics(nodes ...int) (topics []*mobulav1.Topic) {
	for _, n := range nodes {
		topics = append(topics, topic.Record(topic.Nodes, [16]byte(id16(n))).Encode())
	}
	return topics
}

// nodeWatch reads a watch of some nodes.
type nodeWatch struct {
	stream   mobulav1.ControlPlaneService_WatchRecordsClient
	revision uint64
}

func (r *rig) watchNodes(after uint64, continued, added []*mobulav1.Topic) *nodeWatch {
	r.t.Helper()
	stream, err := r.client.WatchRecords(r.t.Context(), &mobulav1.WatchRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: topic.Nodes}, AfterRevision: after, Topics: continued, NewTopics: added,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return &nodeWatch{stream: stream}
}

// want checks the next events, each of which is a node's number and its epoch.
func (w *nodeWatch) want(t *testing.T, want string) {
	t.Helper()
	var got []string
	for len(got) < len(strings.Fields(want)) {
		m, err := w.stream.Recv()
		if err != nil {
			t.Fatalf("after %q: %v", got, err)
		}
		for _, e := range m.GetEvents() {
			node := e.GetRecord().GetNode().GetRef()
			got = append(got, fmt.Sprintf("%s/%d", strings.TrimLeft(string(node.GetNodeId()), "0"), node.GetEpoch()))
		}
		if w.revision = m.GetRevision(); m.GetSynced() {
			got = append(got, "synced")
		}
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("the watch has sent %q, want %q", got, want)
	}
}

func TestAWatchOfTopicsResumesAndReadsOnlyItsNewTopics(t *testing.T) {
	t.Parallel()
	r := newRig(t, shard.Config{}, 10)
	r.apply(register(1), register(2), register(3), register(4))
	first := r.watchNodes(0, nil, nodeTopics(1, 2))
	first.want(t, "1/1 2/1 synced")
	r.apply(register(3), register(2))
	first.want(t, "2/2")

	r.apply(register(1), register(3), register(4), register(1))
	second := r.watchNodes(first.revision, nodeTopics(1, 2), nodeTopics(3))
	second.want(t, "1/2 1/3 3/3 synced")
	r.apply(register(4), register(3))
	second.want(t, "3/4")
}

func TestAQuietTopicResumesAlthoughTheHistoryHasForgottenOthers(t *testing.T) {
	t.Parallel()
	r := newRig(t, shard.Config{HistoryBytes: 2000}, 10)
	r.apply(register(1), register(2))
	open := r.watchNodes(0, nil, nodeTopics(1))
	open.want(t, "1/1 synced")
	for range 20 {
		r.apply(register(2))
	}
	r.watchNodes(open.revision, nodeTopics(1), nil).want(t, "synced")
	_, err := r.watchNodes(open.revision, nodeTopics(1, 2), nil).stream.Recv()
	wantCode(t, err, codes.OutOfRange, 0)
	_, err = r.watchNodes(1000, nodeTopics(1), nil).stream.Recv()
	wantCode(t, err, codes.OutOfRange, 0)
	r.apply(register(1))
	open.want(t, "1/2")
}

func TestAWatchOfMalformedTopicsIsRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t, shard.Config{}, 10)
	nodes := &mobulav1.RecordKey{Table: topic.Nodes}
	for _, req := range []*mobulav1.WatchRecordsRequest{
		{NewTopics: nodeTopics(1)},
		{Prefix: keys(""), NewTopics: nodeTopics(1)},
		{Prefix: &mobulav1.RecordKey{Table: topic.Nodes, Id: id16(1)}, NewTopics: nodeTopics(1)},
		{Prefix: nodes, NewTopics: nodeTopics(1), IncludeExisting: true},
		{Prefix: nodes, NewTopics: nodeTopics(1), Shard: new(uint32(1))},
		{Prefix: nodes, NewTopics: []*mobulav1.Topic{{}}},
		{Prefix: nodes, NewTopics: []*mobulav1.Topic{topic.DamagedGroups.Encode()}},
		{Prefix: nodes, Topics: []*mobulav1.Topic{{Kind: mobulav1.Topic_KIND_RECORD, Id: []byte{1}}}},
		{Prefix: nodes, Topics: []*mobulav1.Topic{{Kind: mobulav1.Topic_KIND_DEATHS, Id: id16(1)}}},
	} {
		stream, err := r.client.WatchRecords(t.Context(), req)
		if err == nil {
			_, err = stream.Recv()
		}
		wantCode(t, err, codes.InvalidArgument, 0)
	}
}
