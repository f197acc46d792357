package worker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// permit is the node's consent to start queued calls that must not run twice. See docs/internals/protocol/workers.md.
type permit struct {
	expiry atomic.Pointer[time.Time] // nil before the first permit
}

// acquire writes the pending frames, and then renews the permit if it has expired. If it fails, the call must not
// start.
func (p *permit) acquire(s *session.Session) error {
	if err := s.Flush(); err != nil {
		return err
	}
	now := time.Now()
	if expiry := p.expiry.Load(); expiry != nil && now.Before(*expiry) {
		return nil
	}
	r, err := s.Query(context.Background(),
		&mobulav1.Query{Kind: &mobulav1.Query_StartPermit{StartPermit: &mobulav1.StartPermit{}}})
	if err != nil {
		return err
	}
	if e := r.GetError(); e != nil {
		return &session.LostError{Value: e}
	}
	p.expiry.Store(new(now.Add(time.Duration(r.GetPermitNs()))))
	return nil
}
