package main

import (
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Burn uses that much CPU time, so time without a CPU does not count as work. It returns the length of the longest
// chain of tasks up to this one.
//
//mobula:remote
func Burn(d time.Duration, left, right int) (int, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	start, err := threadTime()
	for now := start; err == nil && now-start < d; {
		now, err = threadTime()
	}
	return max(left, right) + 1, err
}

func threadTime() (time.Duration, error) {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		return 0, fmt.Errorf("read the thread's CPU time: %w", err)
	}
	return time.Duration(t.Nano()), nil
}

// Record has the fields of the dicts in the Python workload.
type Record struct {
	ID    int
	Name  string
	Tags  []string
	Score float64
}

// Score returns the records with their scores.
//
//mobula:remote
func Score(records []Record) []Record {
	for i := range records {
		records[i].Score = float64(records[i].ID) / 2
	}
	return records
}

// Simulator is an actor that is stepped by one call at a time.
//
//mobula:actor cpu=0
type Simulator struct{ position int }

// NewSimulator returns a simulator at position 0.
func NewSimulator() *Simulator { return &Simulator{} }

// Step returns the position after the action.
func (s *Simulator) Step(action int) int {
	s.position += action
	return s.position
}
