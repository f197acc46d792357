package forward_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// straggler is a pair of nodes with one CPU each. The first node runs a task whose predecessors were quick.
type straggler struct {
	here, there *nodetest.World
	d, near     *nodetest.Peer
	call        nodetest.Call
	first       *mobulav1.Execute
}

// openStraggler must be called in a bubble of synctest. The task's function has some results.
func openStraggler(t *testing.T, results int32, change ...func(*mobulav1.Submit)) *straggler {
	t.Helper()
	s := new(straggler)
	s.here, s.there = nodetest.OpenTwo(t)
	s.d = s.here.Driver()
	function := s.d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
		o.SpeculativeAttempts, o.NumReturns, o.MaxRetries = new(int32(1)), &results, new(int32(1))
		o.RetryExceptionNames, o.RetryDelayNs = []string{"Retriable"}, new(int64(0))
	}))
	for range 3 {
		c := s.d.Submit(function)
		if s.near == nil {
			s.near = s.here.Worker()
		}
		s.near.Done(s.near.Executes(c), make([]string, results)...)
		for i := range uint32(results) {
			s.d.Result(c, i)
		}
	}
	s.call = s.d.Submit(function, change...)
	s.first = s.near.Executes(s.call)
	return s
}

// extra returns the worker of the second node, and the extra attempt that it gets.
func (s *straggler) extra() (*nodetest.Peer, *mobulav1.Execute) {
	far := s.there.Worker()
	return far, executesAttempt(far, s.call, 2)
}

// end checks that the nodes have released everything.
func (s *straggler) end() {
	synctest.Wait()
	s.d.Goodbye()
	s.here.Quiescent()
	s.there.Quiescent()
}

func TestAllResultsComeFromTheAttemptThatFinishesFirst(t *testing.T) {
	t.Parallel()
	for _, winner := range []string{"first", "extra"} {
		t.Run(winner, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := openStraggler(t, 2)
				far, extra := s.extra()
				if !s.first.GetMayRunAgain() || extra.GetMayRunAgain() {
					t.Error("the two attempts would give their children the same ids")
				}
				finish := []func(){
					func() { s.near.Done(s.first, "first", "first") }, func() { far.Done(extra, "extra", "extra") },
				}
				if winner == "extra" {
					finish[0], finish[1] = finish[1], finish[0]
				}
				finish[0]()
				synctest.Wait()
				finish[1]()
				if one, other := s.d.Result(s.call, 0), s.d.Result(s.call, 1); one != winner || other != winner {
					t.Errorf("the results are %q and %q", one, other)
				}
				s.end()
			})
		})
	}
}

func TestTheCrashOfOneAttemptLeavesTheOtherAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openStraggler(t, 1)
		far, extra := s.extra()
		s.near.Crash()
		time.Sleep(time.Second)
		s.here.Locked(func(n *nodetest.Node) {
			if running := n.Running.Count(); running != 0 {
				t.Errorf("the first node runs %d attempts", running)
			}
		})
		far.Done(extra, "extra")
		if got := s.d.Result(s.call, 0); got != "extra" {
			t.Errorf("the result is %q", got)
		}
		s.end()
	})
}

func TestAnExtraAttemptIsNotRetriedBesideTheFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openStraggler(t, 1)
		far, extra := s.extra()
		far.Failed(extra, "Retriable")
		time.Sleep(time.Second)
		s.there.Locked(func(n *nodetest.Node) {
			if running := n.Running.Count(); running != 0 {
				t.Errorf("the second node runs %d attempts", running)
			}
		})
		s.near.Done(s.first, "first")
		if got := s.d.Result(s.call, 0); got != "first" {
			t.Errorf("the result is %q", got)
		}
		s.end()
	})
}

func TestAnExtraAttemptWaitsUntilNoOtherTaskNeedsTheCPU(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openStraggler(t, 1)
		other := s.d.Template(nodetest.AFunction)
		waiting := []nodetest.Call{s.d.Submit(other), s.d.Submit(other), s.d.Submit(other)}
		far := s.there.Worker()
		for _, c := range waiting {
			e := far.Executes(c)
			time.Sleep(time.Second)
			far.Done(e, "waiting")
			s.d.Result(c, 0)
		}
		far.Done(executesAttempt(far, s.call, 2), "extra")
		if got := s.d.Result(s.call, 0); got != "extra" {
			t.Errorf("the result is %q", got)
		}
		s.near.Done(s.first, "first")
		s.end()
	})
}

func TestACancellationAndADeadlineStopBothAttempts(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]mobulav1.ErrorKind{
		"cancellation": mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		"deadline":     mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := openStraggler(t, 1, nodetest.Within(2*time.Second))
				far, extra := s.extra()
				if name == "cancellation" {
					s.d.Cancel(s.call, false)
				} else {
					time.Sleep(2 * time.Second)
				}
				synctest.Wait()
				far.Failed(extra) // The first attempt does not react.
				s.d.Failure(s.call, kind)
				s.near.Failed(s.first)
				s.end()
			})
		})
	}
}
