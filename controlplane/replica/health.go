package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/peer"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// report is the result of the last health probe of another server.
type report struct {
	answered  bool
	trouble   string
	since     time.Time // When answered or trouble last changed.
	unreached []string  // The servers that do not answer it.
}

// healthTable holds the reports by server.
type healthTable struct {
	mu      sync.Mutex
	reports map[string]report // guarded by mu
}

func (h *healthTable) of(server string) report {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.reports[server]
}

// fit reports whether a server is suitable as a leader. Raft needs only that the leader reaches the followers, but they
// must also reach the leader to forward calls.
func (h *healthTable) fit(server string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.reports {
		if slices.Contains(r.unreached, server) {
			return false
		}
	}
	return h.reports[server].trouble == ""
}

func (h *healthTable) unreached() (servers []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for server, r := range h.reports {
		if !r.answered {
			servers = append(servers, server)
		}
	}
	return servers
}

// note records a server's health, which is nil if it did not answer, and returns the previous report.
func (h *healthTable) note(server string, health *peerv1.Health) report {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.reports == nil {
		h.reports = make(map[string]report)
	}
	old, known := h.reports[server]
	next := report{health != nil, health.GetTrouble(), old.since, health.GetUnreached()}
	if !known || old.answered != next.answered || old.trouble != next.trouble {
		next.since = time.Now()
	}
	h.reports[server] = next
	return old
}

func (h *healthTable) keepOnly(servers map[string]peer.Known) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.reports, func(server string, _ report) bool {
		_, kept := servers[server]
		return !kept
	})
}

// watchHealth checks this server and probes the others until the server stops. It never waits for the disk or for a
// majority.
func (s *Server) watchHealth() {
	for {
		woken := s.wake.Wait()
		s.askAll(s.running)
		for _, g := range s.groups() {
			if err := g.Local().Broken(); err != nil {
				s.abort(err)
			}
		}
		if s.unavailable() != nil {
			s.changed.Fire() // This closes the streams.
		}
		if !s.idle(woken, s.net.ElectionTimeout/2) {
			return
		}
	}
}

// askAll probes the health of the other servers. This is also how a server learns that they reject it.
func (s *Server) askAll(ctx context.Context) {
	known := s.mesh.Known()
	var wg sync.WaitGroup
	for server, k := range known {
		wg.Go(func() {
			health, err := s.ask(ctx, server)
			if ctx.Err() != nil {
				return
			}
			switch old := s.health.note(server, health); {
			case err != nil && old.answered:
				s.cfg.Logger.Warn("a server of the control plane does not answer", "address", k.Address, "error", err)
			case err == nil && !old.answered:
				s.cfg.Logger.Info("a server of the control plane answers", "address", k.Address)
			}
		})
	}
	wg.Wait()
	s.health.keepOnly(known)
}

// maxHealthBytes is ample for the indexes, the ids and a sentence.
const maxHealthBytes = 8 << 10

func (s *Server) ask(ctx context.Context, server string) (*peerv1.Health, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*s.net.ElectionTimeout)
	defer cancel()
	answer, err := s.mesh.Call(ctx, server, &peerv1.Request{Method: peerv1.Method_METHOD_HEALTH}, nil)
	if err != nil {
		return nil, err
	}
	health := new(peerv1.Health)
	if len(answer.GetPayload()) > maxHealthBytes || proto.Unmarshal(answer.GetPayload(), health) != nil ||
		len(health.GetCommitted()) > MaxShards {
		return nil, errors.New("malformed report of health")
	}
	s.mesh.Meet(server, peer.Known{Committed: health.GetCommitted()})
	return health, nil
}

// ownHealth returns this server's health report.
func (s *Server) ownHealth() *peerv1.Health {
	health := &peerv1.Health{Unreached: s.health.unreached()}
	for _, g := range s.groups() {
		health.Committed = append(health.Committed,
			max(g.Local().Raft().CommitIndex(), g.Local().Raft().AppliedIndex()))
		if g.Stalled() {
			health.Trouble = "its disk does not answer"
		}
	}
	if health.GetTrouble() == "" && s.zero().Local().Full() != nil {
		health.Trouble = "its disk is full"
	}
	return health
}

// unavailable returns an error if callers should use another server.
func (s *Server) unavailable() error {
	if err := s.Err(); err != nil {
		return err
	}
	for _, g := range s.groups() {
		if g == s.zero() || g.Stalled() { // Another shard may have no leader only because it is new.
			if err := g.Err(); err != nil {
				return err
			}
		}
	}
	return nil
}

// silent names the servers that do not answer, as a part of a sentence.
func (s *Server) silent() string {
	known := s.mesh.Known()
	maps.DeleteFunc(known, func(server string, _ peer.Known) bool {
		return s.health.of(server).answered && s.health.of(server).trouble == ""
	})
	if len(known) == 0 {
		return ""
	}
	return fmt.Sprintf(" (missing: %s)", strings.Join(addresses(known), ", "))
}
