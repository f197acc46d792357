package autoscaler

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

// slowCall is the time after which an unfinished call of the provider is shown as a problem.
const slowCall = 10 * time.Second

// calls runs launches and terminations in the background, so that one group delays no other. It is not safe for
// concurrent use.
//
// A call counts as unfinished until collect has seen its result. A round collects before it lists the instances, so no
// call is repeated because of a list that is older than the call's effect.
type calls struct {
	provider Provider
	board    *board
	running  sync.WaitGroup

	launches     map[string]*call         // by group
	terminations map[string]*call         // by instance
	slots        map[string]chan struct{} // by group; they limit the concurrent terminations
	failures     map[string]error         // by instance; why its last termination has failed
}

// call is one launch or termination.
type call struct {
	began  time.Time
	target int // how many instances the group has after the launch
	done   chan struct{}
	err    error // valid when done is closed
}

func newCalls(provider Provider, b *board) *calls {
	return &calls{
		provider: provider, board: b, launches: make(map[string]*call), terminations: make(map[string]*call),
		slots: make(map[string]chan struct{}), failures: make(map[string]error),
	}
}

func (c *calls) start(run func() error) *call {
	started := &call{began: time.Now(), done: make(chan struct{})}
	c.running.Go(func() {
		defer close(started.done)
		started.err = run()
	})
	return started
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// launch starts the launches of a decision, except in groups that have one under way. The instances that such a launch
// has yet to create count towards startingMax.
func (c *calls) launch(ctx context.Context, d decision.Decision, startingMax int) {
	sizes, startable := make(map[string]int), startingMax
	for _, g := range d.Groups {
		sizes[g.Name], startable = g.Running+g.Starting+g.Leaving, startable-g.Starting
		if earlier := c.launches[g.Name]; earlier != nil {
			startable -= max(0, earlier.target-sizes[g.Name])
		}
	}
	limited := startingMax > 0 && len(c.launches) > 0
	for _, l := range d.Launch {
		if limited {
			l.Count = min(l.Count, startable)
		}
		if l.Count <= 0 || c.launches[l.Group] != nil {
			continue
		}
		startable -= l.Count
		c.board.record("launching %s in group %s, because %s", plural(l.Count, "node"), l.Group, l.Reason)
		c.launches[l.Group] = c.start(func() error { return c.provider.Launch(ctx, l.Group, l.Count) })
		c.launches[l.Group].target = sizes[l.Group] + l.Count
	}
}

// terminate starts to terminate an instance. The call first waits for the group's launch, which may still be creating
// the instance.
func (c *calls) terminate(ctx context.Context, r decision.Removal) {
	name, group := r.Instance.Name, r.Instance.Group
	if c.terminations[name] != nil {
		return
	}
	if c.slots[group] == nil {
		c.slots[group] = make(chan struct{}, parallelMax)
	}
	launch, slots := c.launches[group], c.slots[group]
	c.terminations[name] = c.start(func() error {
		if launch != nil {
			<-launch.done
		}
		slots <- struct{}{}
		defer func() { <-slots }()
		err := c.provider.Terminate(ctx, r.Instance)
		if err == nil {
			c.board.record("terminated %s, because %s", name, r.Reason)
		} else if ctx.Err() == nil {
			c.board.record("cannot terminate %s, and will try again: %v", name, err)
		}
		return err
	})
}

// collect tells the planner the results of the finished calls.
func (c *calls) collect(now int64, planner *decision.Planner) {
	for group, launch := range c.launches {
		if !isClosed(launch.done) {
			continue
		}
		if delete(c.launches, group); launch.err != nil {
			planner.LaunchFailed(now, group, launch.err.Error())
			c.board.record("a launch in group %s has failed: %v", group, launch.err)
		}
	}
	for name, termination := range c.terminations {
		if !isClosed(termination.done) {
			continue
		}
		delete(c.terminations, name)
		if c.failures[name] = termination.err; termination.err == nil {
			planner.Terminated(name)
		}
	}
}

// problems describes the slow calls and the failed terminations. It forgets the failures of instances that are gone.
func (c *calls) problems(instances []decision.Instance) (problems []string) {
	for _, group := range slices.Sorted(maps.Keys(c.launches)) {
		if time.Since(c.launches[group].began) > slowCall {
			problems = append(problems, fmt.Sprintf("a launch in group %s has taken more than %v", group, slowCall))
		}
	}
	failures := make(map[string]error)
	for _, in := range instances {
		if err := c.failures[in.Name]; err != nil {
			failures[in.Name] = err
			problems = append(problems, fmt.Sprintf("%s cannot be terminated: %v", in.Name, err))
		} else if t := c.terminations[in.Name]; t != nil && time.Since(t.began) > slowCall {
			problems = append(problems, fmt.Sprintf("the termination of %s has taken more than %v", in.Name, slowCall))
		}
	}
	c.failures = failures
	return problems
}
