package stateapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// clock is a peer whose clock is ahead, and whose requests and responses are delayed.
type clock struct {
	mobulav1.NodeServiceClient
	ahead     time.Duration
	request   time.Duration
	responses []time.Duration // the delay of each response in turn
	calls     int
}

func (c *clock) GetClock(
	context.Context, *mobulav1.GetClockRequest, ...grpc.CallOption,
) (*mobulav1.GetClockResponse, error) {
	time.Sleep(c.request)
	now := time.Now().Add(c.ahead).UnixNano()
	time.Sleep(c.responses[c.calls%len(c.responses)])
	c.calls++
	return &mobulav1.GetClockResponse{UnixNs: now}, nil
}

func TestClocksOfNodesAreComparedByTheShortestRoundTrip(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		clock       clock
		want, error time.Duration
	}{
		"equal clocks":               {clock{request: ms, responses: []time.Duration{ms}}, 0, 0},
		"an offset within the error": {clock{ahead: ms, request: ms, responses: []time.Duration{ms, 9 * ms}}, 0, 0},
		"a clock that is ahead": {
			clock{ahead: time.Minute, request: ms, responses: []time.Duration{50 * ms, 3 * ms, 20 * ms}}, time.Minute,
			ms,
		},
		"a clock that is behind": {
			clock{ahead: -time.Hour, request: 2 * ms, responses: []time.Duration{2 * ms}}, -time.Hour, 0,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			ahead, err := (&peer{NodeServiceClient: &c.clock, timeout: PeerTimeout}).clockAhead(t.Context())
			if off := (time.Duration(ahead) - c.want).Abs(); err != nil || off > c.error {
				t.Errorf("%s: %v, want %v ± %v; %v", name, time.Duration(ahead), c.want, c.error, err)
			}
		})
	}
}

func TestOnlyTheNodeThatRunsAnActorSetsItsStatus(t *testing.T) {
	t.Parallel()
	const pending, alive = mobulav1.ActorStatus_ACTOR_STATUS_PENDING, mobulav1.ActorStatus_ACTOR_STATUS_ALIVE
	row := &mobulav1.ActorInfo{Record: &mobulav1.ActorRecord{Status: pending}}
	// From a node that only calls the actor.
	mergeActor(row, &mobulav1.ActorInfo{Record: &mobulav1.ActorRecord{Status: alive}})
	if got := row.GetRecord().GetStatus(); got != pending {
		t.Errorf("a node that does not run the actor sets its status to %v", got)
	}
	mergeActor(row, &mobulav1.ActorInfo{
		Record: &mobulav1.ActorRecord{Status: alive, WorkerId: []byte("worker"), Pid: 7},
	})
	if got := row.GetRecord(); got.GetStatus() != alive || got.GetPid() != 7 {
		t.Errorf("%v", got)
	}
}
