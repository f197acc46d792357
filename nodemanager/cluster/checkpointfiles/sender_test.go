package checkpointfiles

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

func TestAFileNeedsAMajorityOfTheServers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isServer              bool
		servers, others, want int
	}{
		"the only server":                    {true, 1, 0, 0},
		"a member of one server":             {false, 1, 1, 1},
		"one of three servers":               {true, 3, 2, 1},
		"a member of three servers":          {false, 3, 3, 2},
		"two of five servers are dead":       {false, 5, 3, 3},
		"the only server is starting again":  {false, 1, 0, 1},
		"a joining server has died":          {true, 2, 0, 0},
		"removed servers are not dead yet":   {true, 1, 2, 0},
		"the number of servers is not known": {false, 0, 3, 2},
	} {
		cfg := &kernel.Config{Network: struct{ kernel.Network }{}, CountServers: func() int { return c.servers }}
		if c.isServer {
			cfg.Labels = map[string]string{kernel.RoleLabel: kernel.ServerRole}
		}
		if got := copiesNeeded(cfg, c.others); got != c.want {
			t.Errorf("%s: %d other servers are needed, want %d", name, got, c.want)
		}
	}
}

func TestTheServersAreAskedAtTheSameTime(t *testing.T) {
	t.Parallel()
	const timeout = time.Minute
	for _, c := range []struct {
		servers string // Each takes a second. s is silent, r refuses, and o refuses once.
		want    string // the servers with a copy, or a part of the error
		atMost  time.Duration
	}{
		{"abs", "ab", time.Second},
		{"srab", "ab", time.Second},
		{"aos", "ao", 3 * time.Second},
		{"ars", "the disk is full", timeout},
		{"a", "no server", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var servers []*mobulav1.NodeRecord
			for _, name := range []byte(c.servers) {
				servers = append(servers, &mobulav1.NodeRecord{Ref: &mobulav1.NodeRef{NodeId: []byte{name}}})
			}
			began := time.Now()
			ask := func(ctx context.Context, n *mobulav1.NodeRecord) error {
				name, done := n.GetRef().GetNodeId()[0], time.After(time.Second)
				if name == 's' {
					done = nil
				}
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-done:
				}
				if name == 'r' || name == 'o' && time.Since(began) == time.Second {
					return fmt.Errorf("%w: the disk is full", errRefused)
				}
				return nil
			}
			places, err := askAtOnce(t.Context(), servers, 2, timeout, ask)
			got := string(slices.Sorted(slices.Values(slices.Concat(places...))))
			if got != c.want && (err == nil || len(c.want) == 2 || !strings.Contains(err.Error(), c.want)) ||
				time.Since(began) > c.atMost {
				t.Errorf("%s: %q, %v after %v; want %q", c.servers, got, err, time.Since(began), c.want)
			}
		})
	}
}
