package cluster_test

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// playedJob is the job that the played node shares with the node under test.
var playedJob = id.Job{9}

// requestCase is a request about nothing that the receiver has. Without further fields, its reply must be empty.
type requestCase struct {
	request *mobulav1.PeerRequest
	silent  bool // the request gets no reply
	refusal mobulav1.ErrorKind
	unused  bool // PeerAnswer.group_unused
}

// requestOf returns a request of the kind with a name. The field's value is a message's encoding, or plain bytes.
func requestOf(kind string, value []byte) *mobulav1.PeerRequest {
	m := new(mobulav1.PeerRequest)
	for _, field := range requestKinds() {
		if string(field.Name()) == kind {
			encoded := protowire.AppendBytes(protowire.AppendTag(nil, field.Number(), protowire.BytesType), value)
			if field.Kind() == protoreflect.Uint64Kind { // The number is the length of the value.
				encoded = protowire.AppendVarint(protowire.AppendTag(nil, field.Number(), protowire.VarintType),
					uint64(len(value)))
			}
			if m.UnmarshalVT(encoded) == nil {
				return m
			}
		}
	}
	panic("there is no such request: " + kind)
}

// requestKinds returns the fields of PeerRequest.
func requestKinds() (kinds []protoreflect.FieldDescriptor) {
	fields := new(mobulav1.PeerRequest).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		kinds = append(kinds, fields.Get(i))
	}
	return kinds
}

// requestCases returns the requests with empty, malformed and unknown fields, by name.
func requestCases() map[string]requestCase {
	const invalid = mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT
	const unavailable = mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE
	unknown, short := slices.Repeat([]byte{7}, id.TaskSize), []byte{7}
	future := new(mobulav1.PeerRequest)
	future.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 1000, protowire.BytesType), short))
	cases := map[string]requestCase{
		"no kind":      {request: new(mobulav1.PeerRequest), refusal: invalid},
		"unknown kind": {request: future, refusal: invalid},
	}
	add := func(kind, name string, value []byte, c requestCase) {
		c.request = requestOf(kind, value)
		cases[kind+" "+name] = c
	}
	for name, x := range map[string][]byte{
		"empty": nil, "short": short, "long": slices.Repeat(short, id.ObjectSize+1), "unknown": unknown,
	} {
		add("keep_actor_spec", name, x, requestCase{})
		add("release_actor_spec", name, x, requestCase{silent: true})
		add("actor_for_reconstruction", name, x, requestCase{})
		add("mark_orphan", name, x, requestCase{silent: true})
		add("supersede_task", name, x, requestCase{silent: true})
		add("commit_results", name, x, requestCase{refusal: mobulav1.ErrorKind_ERROR_KIND_CANCELLED})
		add("group_in_use", name, x, requestCase{unused: name == "unknown"})
		add("replace_orphan", name+" actor",
			kernel.MustEncode(&mobulav1.ReplaceOrphan{ActorId: x, JobId: playedJob[:]}), requestCase{})
		add("replace_orphan", name+" job",
			kernel.MustEncode(&mobulav1.ReplaceOrphan{ActorId: unknown, JobId: x}), requestCase{})
		add("summarize_holds", name+" seeds",
			kernel.MustEncode(&mobulav1.SummarizeHolds{Seeds: cluster.Compress(x)}), requestCase{})
		add("summarize_holds", name+" node",
			kernel.MustEncode(&mobulav1.SummarizeHolds{Path: [][]byte{x}}), requestCase{refusal: unavailable})
		add("copy_checkpoint", name+" actor", kernel.MustEncode(&mobulav1.CopyCheckpoint{ActorId: x, Size: 1 << 40}),
			requestCase{refusal: unavailable})
		add("check_callers", name+" place", kernel.MustEncode(&mobulav1.CheckCallers{
			Callers: []*mobulav1.CallOrigin{{Caller: 7, Place: &mobulav1.CallerPlace{NodeId: x, JobId: x}}, {}},
		}), requestCase{})
		add("copy_program", name+" digest", kernel.MustEncode(&mobulav1.CopyProgram{Digest: x}),
			requestCase{refusal: unavailable})
		add("take_over", name+" job", kernel.MustEncode(&mobulav1.TakeOver{
			JobId: x, Lost: []*mobulav1.PeerAddress{{NodeId: unknown}},
		}), requestCase{refusal: invalid})
	}
	for name, x := range map[string]struct {
		m       *mobulav1.TakeOver
		refusal mobulav1.ErrorKind
	}{
		"no objects":    {m: &mobulav1.TakeOver{Lost: []*mobulav1.PeerAddress{{NodeId: unknown}}}},
		"short objects": {&mobulav1.TakeOver{Lost: []*mobulav1.PeerAddress{{NodeId: unknown}}, ObjectIds: short}, invalid},
		"no owner":      {&mobulav1.TakeOver{}, invalid},
		"empty owner":   {&mobulav1.TakeOver{Lost: []*mobulav1.PeerAddress{{}}}, invalid},
		"short owner":   {&mobulav1.TakeOver{Lost: []*mobulav1.PeerAddress{{NodeId: short}, {NodeId: unknown}}}, invalid},
	} {
		x.m.JobId = playedJob[:]
		add("take_over", name, kernel.MustEncode(x.m), requestCase{refusal: x.refusal})
	}
	add("summarize_holds", "damaged seeds",
		kernel.MustEncode(&mobulav1.SummarizeHolds{Seeds: short}), requestCase{refusal: unavailable})
	notRetried := requestCase{refusal: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST}
	add("announce_retry", "empty", nil, notRetried)
	add("announce_retry", "unknown", kernel.MustEncode(&mobulav1.TaskAttempts{Sequence: 1 << 63}), notRetried)
	return cases
}

// playLinks opens two links of a played node: one for playedJob, and the node link.
func playLinks(w *nodetest.World) map[string]*nodetest.Peer {
	played := w.PlayNode(id.Node{9}, 1)
	links := map[string]*nodetest.Peer{"job's link": played.Link(playedJob), "node link": played.Link(id.Job{})}
	for _, l := range links {
		nodetest.Expect[*mobulav1.Welcome](l)
		l.Ignore(mobulav1.FrameKind_FRAME_KIND_VACANCY)
	}
	return links
}

func TestEveryKindOfRequestHasACase(t *testing.T) {
	t.Parallel()
	covered := make(map[protoreflect.FieldDescriptor]bool)
	for _, c := range requestCases() {
		m := c.request.ProtoReflect()
		covered[m.WhichOneof(m.Descriptor().Oneofs().ByName("kind"))] = true
	}
	for _, kind := range requestKinds() {
		if !covered[kind] {
			t.Errorf("requestCases lacks %s", kind.Name())
		}
	}
}

func TestAMalformedRequestGetsItsAnswerAndLeavesTheLinkOpen(t *testing.T) {
	t.Parallel()
	for name, c := range requestCases() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for link, l := range playLinks(nodetest.OpenWithCluster(t)) {
					if c.silent {
						l.Send(kernel.PeerQuery(c.request))
					} else if r := l.Ask(kernel.PeerQuery(c.request)); !c.isAnsweredBy(r) {
						t.Errorf("the reply on the %s is %v", link, r)
					}
					l.Silence()
				}
			})
		})
	}
}

func TestARequestThatCannotBePassedOnNamesTheMissingLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		absent := id.Node{7}
		request := requestOf("summarize_holds", kernel.MustEncode(&mobulav1.SummarizeHolds{Path: [][]byte{absent[:]}}))
		for link, l := range playLinks(nodetest.OpenWithCluster(t)) {
			got := l.Ask(kernel.PeerQuery(request)).GetError().GetMessage()
			if want := "there is no link to node " + absent.String(); got != want {
				t.Errorf("the error on the %s is %q, want %q", link, got, want)
			}
		}
	})
}

// isAnsweredBy reports whether r is the reply that the case expects.
func (c requestCase) isAnsweredBy(r *mobulav1.Reply) bool {
	want := &mobulav1.PeerAnswer{GroupUnused: c.unused}
	return r.GetError().GetKind() == c.refusal && proto.Equal(cmp.Or(r.GetPeer(), new(mobulav1.PeerAnswer)), want)
}

func TestADriverThatSendsAQueryOfNodesIsCutOff(t *testing.T) {
	t.Parallel()
	aid := id.Actor{7}
	queries := map[string]*mobulav1.Query{"locate_actor": {Kind: &mobulav1.Query_LocateActor{LocateActor: aid[:]}}}
	for _, kind := range requestKinds() {
		queries[string(kind.Name())] = kernel.PeerQuery(requestOf(string(kind.Name()), nil))
	}
	for name, q := range queries {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for _, w := range []*nodetest.World{nodetest.OpenEmbedded(t), nodetest.OpenWithCluster(t)} {
					d := w.Driver()
					d.Send(q)
					d.CutOff()
					w.Quiescent()
				}
			})
		})
	}
}

// No request that can be decoded closes a link.
func FuzzPeerRequest(f *testing.F) {
	cases := requestCases()
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		f.Add(kernel.MustEncode(cases[name].request))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m := new(mobulav1.PeerRequest)
		if len(data) > wire.MaxPayload/2 || m.UnmarshalVT(data) != nil {
			t.Skip("not a request")
		}
		synctest.Test(t, func(t *testing.T) {
			for _, l := range playLinks(nodetest.OpenWithCluster(t)) {
				const fence = 1
				l.Send(kernel.PeerQuery(m), &mobulav1.Query{Id: fence})
				for r := new(mobulav1.Reply); r.GetId() != fence; {
					kind, payload, err := l.Next()
					if err == nil && kind == mobulav1.FrameKind_FRAME_KIND_REPLY {
						err = r.UnmarshalVT(payload)
					}
					if err != nil {
						t.Fatalf("after %v: %v", m, err)
					}
				}
			}
		})
	})
}
