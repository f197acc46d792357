package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/serve/pool"
)

const (
	// loadInterval is the period over which the load in a report is averaged.
	loadInterval = 100 * time.Millisecond
	// reconnectPause is how long the proxy waits before it looks for a replica again that was missing or seemed dead.
	reconnectPause = 250 * time.Millisecond
)

// report is what the proxy tells its parent. Report in _proxy.py describes the fields.
type report struct {
	Serial int                   `json:"serial"`
	Held   []string              `json:"held"`
	Loads  map[string][2]float64 `json:"loads"`
}

// followParent applies the plans that it reads from plans and writes reports, until plans is closed, the proxy
// has finished, or ctx is done.
func (s *server) followParent(ctx context.Context, c Config, plans io.Reader, reports io.Writer) error {
	class := mobula.NewPythonClass("mobula.serve._replica", "ServeReplica", mobula.Namespace(c.Namespace))
	connect := func(ctx context.Context, deployment, _ string, at pool.Place) (*replica, error) {
		actor, err := findReplica(ctx, class, c.ReplicaPrefix+at.ID, at.Retry)
		if err != nil {
			return nil, err
		}
		return newAssigned(ctx, actor, deployment, c.Node, at), nil
	}
	// The pools outlive the listener, so that the requests that are open when the proxy stops can finish.
	routing, stopRouting := context.WithCancel(context.WithoutCancel(ctx))
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	next := make(chan plan)
	go func() { // A read of standard input cannot be interrupted, so this goroutine may last until the process exits.
		for decoder := json.NewDecoder(plans); ctx.Err() == nil; {
			var p plan
			if err := decoder.Decode(&p); err != nil {
				stop(fmt.Errorf("read a plan: %w", err))
				return
			}
			select {
			case next <- p:
			case <-ctx.Done():
			}
		}
	}()
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return s.reportTo(running, json.NewEncoder(reports), c.ReportTraffic) })
	for listening := false; running.Err() == nil; {
		select {
		case <-running.Done():
		case p := <-next:
			if p.Finish {
				s.proxy.Finish()
			} else {
				s.apply(routing, p, connect)
			}
			if !listening { // not before there are routes: connections may be waiting
				listening = true
				group.Go(func() error {
					defer stop(nil)
					return s.listen(running, c.Listener)
				})
			}
		}
	}
	err := group.Wait()
	stopRouting()
	s.background.Wait()
	if cause := context.Cause(ctx); err == nil && !errors.Is(cause, io.EOF) && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// reportTo writes a report whenever it differs from the last one.
func (s *server) reportTo(ctx context.Context, out *json.Encoder, withTraffic bool) error {
	ticker := time.NewTicker(loadInterval)
	defer ticker.Stop()
	var trafficDue <-chan time.Time
	if withTraffic {
		trafficDue = time.Tick(trafficInterval)
	}
	var acknowledged acknowledger
	last := report{Loads: map[string][2]float64{}}
	for {
		r := report{Held: []string{}, Loads: last.Loads}
		select {
		case <-ctx.Done():
			return nil
		case <-s.news:
		case <-trafficDue:
			if t := s.traffic(); len(t.Traffic) > 0 {
				_ = out.Encode(t) // If the parent has exited, the standard input closes too.
			}
		case <-ticker.C:
			r.Loads = s.takeLoads()
		}
		s.mu.Lock()
		connecting := false
		for _, d := range s.deployments {
			r.Held = append(r.Held, d.pool.Held()...)
			connecting = connecting || d.pool.Status().Starting > 0
		}
		r.Serial = acknowledged.next(time.Now(), s.serial, connecting)
		s.mu.Unlock()
		slices.Sort(r.Held)
		if r.Serial == 0 || reflect.DeepEqual(r, last) {
			continue
		}
		if err := out.Encode(r); err != nil {
			return fmt.Errorf("write a report: %w", err)
		}
		last = r
	}
}

// takeLoads returns the loads of the metered deployments that have had requests since its last call. It also samples
// all queues.
func (s *server) takeLoads() map[string][2]float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	loads := map[string][2]float64{}
	for name, d := range s.deployments {
		queued := d.pool.Status().Queued
		d.traffic.noteQueue(queued)
		if load := d.pool.TakeLoad(); load > 0 {
			const steps = 1000 // Rounding keeps a steady load from causing reports.
			loads[name] = [2]float64{max(math.Round(load*steps), 1) / steps, float64(queued)}
		}
	}
	return loads
}

// findReplica looks for the actor of a replica until it is found or ctx is done. If pause is set, it waits before the
// first attempt too.
func findReplica(ctx context.Context, class mobula.PythonClass, name string, pause bool) (mobula.Handle, error) {
	for ; ; pause = true {
		if pause {
			select {
			case <-ctx.Done():
				return mobula.Handle{}, context.Cause(ctx)
			case <-time.After(reconnectPause):
			}
		}
		if actor, err := class.Get(ctx, name); err == nil {
			return actor, nil
		}
	}
}
