package failover

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/internal/backoff"
)

// fake is a server that behaves as its health says.
type fake struct {
	grpc.ClientConnInterface
	health Health
}

func (f fake) Close() error { return nil }

func (f fake) Probe(ctx context.Context) Health {
	if f.health == Silent {
		<-ctx.Done()
	}
	return f.health
}

func (f fake) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	switch f.Probe(ctx) {
	case HasLeader:
		return nil
	case Silent:
		return status.FromContextError(ctx.Err()).Err()
	default:
		return status.Error(codes.Unavailable, "no leader")
	}
}

// open connects to servers a, b and so on.
func open(t *testing.T, health ...Health) *Conn {
	t.Helper()
	c, err := Open("a", func(address string) (Server, error) { return fake{health: health[address[0]-'a']}, nil })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // fakes do not fail
	if _, err := c.Learn(strings.Split("abcde"[:len(health)], "")); err != nil {
		t.Fatal(err)
	}
	return c
}

func call(t *testing.T, c *Conn) (time.Duration, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	start := time.Now()
	err := c.Invoke(ctx, "", nil, nil)
	return time.Since(start), err
}

func TestCallMovesToAServerThatHasALeader(t *testing.T) {
	t.Parallel()
	for _, first := range []Health{Silent, Down, Leaderless} {
		synctest.Test(t, func(t *testing.T) {
			c := open(t, first, Leaderless, HasLeader)
			if took, err := call(t, c); err != nil || took > slowAfter+probeTimeout+pause || c.Address() != "c" {
				t.Errorf("from a server that is %d: at %s after %v, %v", first, c.Address(), took, err)
			}
			if _, err := c.Learn([]string{"a", "b"}); err != nil || c.Address() == "c" {
				t.Errorf("a server that was removed is still used: %v", err)
			}
		})
	}
}

func TestOutageIsCertainOnlyWhenTheSilentAreNoMajority(t *testing.T) {
	t.Parallel()
	for _, r := range []struct {
		health  []Health
		certain bool
		says    string
	}{
		{[]Health{Down}, false, "no leader"},
		{[]Health{Leaderless, Silent}, true, "no majority of the 2 servers answers (missing: b)"},
		{[]Health{Silent, Leaderless, Leaderless}, true, "no leader"},
		{[]Health{Down, Down, Down}, true, "(missing: a, b, c)"},
		{[]Health{Leaderless, Silent, Silent}, false, "(missing: b, c)"},
		{[]Health{Silent, Silent, Silent}, false, "(missing: a, b, c)"},
		{[]Health{Leaderless, Down, Silent, Silent, Silent}, false, "of the 5 servers"},
		{[]Health{Leaderless, Down, Down, Silent, Silent}, true, "of the 5 servers"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := open(t, r.health...)
			if _, err := call(t, c); err == nil || !strings.Contains(err.Error(), r.says) ||
				c.Outage().Certain.IsZero() == r.certain {
				t.Errorf("%v, %+v; want %+v", err, c.Outage(), r)
			}
		})
	}
}

func TestCallsFailSoonerWhenAnOutageLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := open(t, Leaderless, Down, Down)
		for _, want := range []time.Duration{retryLimit, retryLeast} {
			if took, err := call(t, c); err == nil || took != want {
				t.Errorf("%v after %v, want an error after %v", err, took, want)
			}
		}
	})
}

func TestAMarkedCallWaitsUnlessThereIsCertainlyNoMajority(t *testing.T) {
	t.Parallel()
	for _, health := range [][]Health{{Down}, {Down, Down, Leaderless}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(backoff.UntilDeadline(t.Context()), time.Minute)
			defer cancel()
			if err := open(t, health...).Invoke(ctx, "", nil, nil); err == nil ||
				(ctx.Err() != nil) != (len(health) == 1) {
				t.Errorf("servers %v: %v, and the context has %v", health, err, ctx.Err())
			}
		})
	}
}
