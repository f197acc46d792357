package cluster

import (
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
)

// borrowedResults returns the summary of an actor that holds the results of n tasks of eight processes on a peer.
func borrowedResults(n int) (summary orphan.Summary, ids []string) {
	random := rand.New(rand.NewPCG(1, 2))
	peer, processes := orphan.Peer(id.Node{9}.String()), make([]uint64, 8)
	for i := range processes {
		processes[i] = random.Uint64()
	}
	actor := &orphan.Suspect{Object: id.Task{1}.Object(0).String(), Stamp: 1, Peers: []orphan.Peer{peer}, Work: 5}
	summary.Suspects = []*orphan.Suspect{actor}
	for i := range uint64(n) {
		var task id.Task
		binary.BigEndian.PutUint64(task[:], processes[i%8])
		binary.BigEndian.PutUint64(task[8:], i/8)
		s := &orphan.Suspect{Object: task.Object(0).String(), Stamp: 2 + i, Upstreams: []orphan.Peer{peer}}
		summary.Suspects = append(summary.Suspects, s)
		actor.Keeps = append(actor.Keeps, s.Stamp)
		ids = append(ids, s.Object)
	}
	slices.Sort(ids)
	return summary, ids
}

func TestTheLargestSummaryAndItsSeedsFitIntoAFrameAndSurviveEncoding(t *testing.T) {
	t.Parallel()
	summary, ids := borrowedResults(idleSeedsMax)
	encoded, request := encodeSummary(summary), summaryRequest{Seeds: ids}.encode(true)
	t.Logf("the summary has %d bytes, and the request %d", len(encoded), request.SizeVT())
	if max(len(encoded), request.SizeVT()) > requestBytesMax {
		t.Error("that does not fit into a frame")
	}
	if got, err := decodeSummary(encoded); err != nil || !reflect.DeepEqual(got, summary) {
		t.Errorf("the decoded summary differs, with the error %v", err)
	}
	if got, err := decodeSummaryRequest(request.GetSummarizeHolds()); err != nil || !slices.Equal(got.Seeds, ids) {
		t.Errorf("the decoded seeds differ, with the error %v", err)
	}
}

// A part of a summary would make the missing suspects look reachable, and that would lift their pins.
func TestADamagedSummaryIsRefused(t *testing.T) {
	t.Parallel()
	summary, _ := borrowedResults(10)
	encoded := encodeSummary(summary)
	for n := 1; n < len(encoded); n++ {
		if _, err := decodeSummary(encoded[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted", n, len(encoded))
		}
	}
	if _, err := decodeSummary(compress([]byte{0xff})); err == nil {
		t.Error("data that is no summary was accepted")
	}
}

func TestDataBeyondTheLimitIsNotDecompressed(t *testing.T) {
	t.Parallel()
	if _, err := decompress(compress(make([]byte, decompressedBytesMax+1))); err == nil {
		t.Error("the data was accepted")
	}
}
