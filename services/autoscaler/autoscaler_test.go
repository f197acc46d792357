package autoscaler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

// fakeProvider has one group of nodes with one CPU. The lock of its cluster guards it.
type fakeProvider struct {
	*fakeCluster
	instances        []decision.Instance
	launches         int
	failure, listing error // of Launch and Terminate; of List
}

func (p *fakeProvider) Describe() Description {
	return Description{Kind: "fake", ID: "fake", Interval: time.Second}
}

func (p *fakeProvider) List(context.Context) (Inventory, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	g := decision.Group{
		Name:         "g",
		Resources:    decision.Resources{"CPU": decision.Unit},
		Max:          9,
		IdleTimeout:  int64(time.Minute),
		StartTimeout: int64(time.Hour),
	}
	return Inventory{Groups: []decision.Group{g}, Instances: slices.Clone(p.instances)}, p.listing
}

func (p *fakeProvider) Launch(_ context.Context, group string, count int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.launches++
	for i := 0; i < count && p.failure == nil; i++ {
		p.instances = append(p.instances, decision.Instance{Name: fmt.Sprint("i", len(p.instances)), Group: group})
	}
	return p.failure
}

func (p *fakeProvider) Terminate(_ context.Context, instance decision.Instance) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failure == nil {
		p.instances = slices.DeleteFunc(p.instances, func(other decision.Instance) bool {
			return other.Name == instance.Name
		})
	}
	return p.failure
}

// after changes the provider or its cluster, lets time pass, and checks the instances and the status.
func (p *fakeProvider) after(t *testing.T, change func(), wait time.Duration, instances int, inStatus string) {
	t.Helper()
	p.locked(change)
	time.Sleep(wait)
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if text := fmt.Sprint(Describe(p.status, time.Now())); len(p.instances) != instances ||
		!strings.Contains(text, inStatus) {
		t.Fatalf("there are %d instances, want %d and %q in: %s", len(p.instances), instances, inStatus, text)
	}
}

// withAutoscaler runs a test beside an autoscaler, on a fake clock. result receives what Run returns.
func withAutoscaler(t *testing.T, test func(t *testing.T, p *fakeProvider, result <-chan error)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p, result := &fakeProvider{fakeCluster: &fakeCluster{down: true}}, make(chan error, 1)
		go func() {
			result <- Run(t.Context(), Config{Dial: p.dial, Provider: p, Logger: slog.New(slog.DiscardHandler)})
		}()
		p.after(t, func() {}, time.Minute, 0, "")
		p.after(t, func() { p.down = false }, time.Minute, 0, "running, with the fake provider")
		test(t, p, result)
	})
}

func tasks(count uint64) []*mobulav1.Demand {
	return []*mobulav1.Demand{{Resources: map[string]int64{"CPU": decision.Unit}, Count: count}}
}

func TestAFailingProviderIsAskedLessAndLessOften(t *testing.T) {
	t.Parallel()
	withAutoscaler(t, func(t *testing.T, p *fakeProvider, _ <-chan error) {
		t.Helper()
		p.after(t, func() { p.demands, p.failure = tasks(2), errors.New("no quota") }, 10*time.Minute, 0,
			"launches in group g are paused: no quota")
		p.after(t, func() {
			if p.launches != 6 { // after 0, 10, 30, 70, 150 and 310 seconds
				t.Errorf("there were %d launches", p.launches)
			}
			p.failure, p.listing = nil, errors.New("no answer")
		}, 10*time.Minute, 0, "nothing is scaled at present: list the instances: no answer")
		p.after(t, func() { p.listing = nil }, time.Minute, 2, "2 x {CPU 1}: nodes are starting in group g")
	})
}

func TestAnInstanceIsTerminatedOnlyAfterItsDrain(t *testing.T) {
	t.Parallel()
	withAutoscaler(t, func(t *testing.T, p *fakeProvider, _ <-chan error) {
		t.Helper()
		p.after(t, func() { p.demands = tasks(5) }, 5*time.Second, 5,
			"launching 5 nodes in group g, because work waits: 5 x {CPU 1}")
		p.after(t, func() {
			p.join("i0").Drivers = 1
			p.join("i1").Busy = nil
			p.join("i2").Store = &mobulav1.StoreUse{DiskBytes: 1 << 30}
			server := p.join("i3").Record
			server.Labels = append(server.Labels, &mobulav1.NodeLabel{Name: roleLabel, Value: "head"})
			p.join("i4")
			p.join("foreign")
			p.demands, p.held = nil, []string{"1 task"}
		}, 10*time.Minute, 5, "i4 is draining, and still has 1 task")
		p.after(t, func() { p.held, p.unconfirmed = nil, true }, 5*time.Second, 5, "1 leaving")
		p.after(t, func() { p.held, p.unconfirmed = []string{"1 task"}, false }, 5*time.Second, 5, "still has 1 task")
		p.after(t, func() { p.down, p.held = true, nil }, 10*time.Minute, 5, "")
		p.after(t, func() { p.down, p.failure = false, errors.New("try later") }, time.Minute, 5,
			"cannot terminate i4, and will try again: try later")
		p.after(t, func() { p.failure = nil }, 10*time.Minute, 4, "terminated i4, because it has been idle for 60 s")
		p.locked(func() {
			for i, n := range p.nodes {
				if drained := n.GetRecord().GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE; drained != (i == 4) {
					t.Errorf("node %d is %v", i, n.GetRecord().GetStatus())
				}
			}
		})
	})
}

func TestANodeThatLeavesBeforeItAnswersIsNotTakenForLost(t *testing.T) {
	t.Parallel()
	withAutoscaler(t, func(t *testing.T, p *fakeProvider, _ <-chan error) {
		t.Helper()
		p.after(t, func() { p.demands = tasks(1) }, 5*time.Second, 1, "")
		p.after(t, func() { p.join("i0"); p.demands, p.mute = nil, true }, 70*time.Second, 0,
			"terminated i0, because it has been idle")
	})
}

func TestAnAutoscalerStopsWhenAnotherHasTakenOver(t *testing.T) {
	t.Parallel()
	withAutoscaler(t, func(t *testing.T, p *fakeProvider, result <-chan error) {
		t.Helper()
		p.after(t, func() {
			p.status = &mobulav1.AutoscalerStatus{Id: "other", State: mobulav1.AutoscalerStatus_STATE_RUNNING}
		}, time.Minute, 0, "")
		select {
		case err := <-result:
			if !isFinal(err) {
				t.Errorf("it has stopped with %v", err)
			}
		default:
			t.Error("it still runs")
		}
	})
}

// hangingProvider also has the group "a", which needs a node and whose launches never finish.
type hangingProvider struct{ *fakeProvider }

func (p hangingProvider) Describe() Description {
	return Description{Kind: "fake", ID: "fake", Interval: time.Second, Background: true}
}

func (p hangingProvider) List(ctx context.Context) (Inventory, error) {
	inventory, err := p.fakeProvider.List(ctx)
	inventory.Groups, inventory.StartingMax = append(inventory.Groups, decision.Group{Name: "a", Min: 1, Max: 1}), 3
	return inventory, err
}

func (p hangingProvider) Launch(ctx context.Context, group string, count int) error {
	if group == "a" {
		<-ctx.Done()
		return ctx.Err()
	}
	return p.fakeProvider.Launch(ctx, group, count)
}

func TestALaunchThatHangsDelaysNoOtherGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{fakeCluster: new(fakeCluster)}
		go func() {
			_ = Run(t.Context(), Config{
				Dial: p.dial, Provider: hangingProvider{p}, Logger: slog.New(slog.DiscardHandler),
			})
		}()
		p.after(t, func() {}, time.Minute, 0, "problem a launch in group a has taken more than 10s")
		// The third that may start is in group a.
		p.after(t, func() { p.demands = tasks(5) }, 3*time.Second, 2, "launching 2 nodes in group g")
		p.after(t, func() { p.demands, p.failure = nil, errors.New("denied") }, 2*time.Minute, 2,
			"problem i0 cannot be terminated: denied")
		p.after(t, func() { p.failure = nil }, 10*time.Minute, 0, "")
	})
}
