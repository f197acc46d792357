package main

import "github.com/mobula-dev/mobula/tests/bench/golang/workload"

// line is one line of the benchmark: a call that is timed.
type line struct {
	// name is Ray's own where Ray has the line.
	name string
	// times is how many of what is counted one call does.
	times float64
	// unit of the result; empty is "/s".
	unit string
	// shared adds a row in which clients and actors are goroutines of one worker process.
	shared bool
	// setup prepares the line and returns the call.
	setup setup
}

// sharedSuffix marks the rows in which clients and actors share one process.
const sharedSuffix = " (shared process)"

const (
	zerosOnce    = "memcpy, 1 thread"
	zerosTwice   = "memcpy, 2 threads"
	writtenOnce  = "memcpy of written memory, 1 thread"
	writtenTwice = "memcpy of written memory, 2 threads"
)

// lines are the lines of `ray microbenchmark` in its order, and among them those of this benchmark's own that must be
// measured next to one of Ray's.
func lines() []line {
	return []line{
		{name: "single client get calls (Plasma Store)", times: 1, setup: getCalls},
		{name: "single client put calls (Plasma Store)", times: 1, setup: putCalls},
		{name: "multi client put calls (Plasma Store)", times: 1000, shared: true, setup: multiPutCalls},
		{name: zerosOnce, times: gigabytes, unit: "GB/s", setup: copying(1, false)},
		{name: zerosTwice, times: gigabytes, unit: "GB/s", setup: copying(2, false)},
		{name: "single client put gigabytes", times: gigabytes, unit: "GB/s", setup: putting(false)},
		{name: writtenOnce, times: gigabytes, unit: "GB/s", setup: copying(1, true)},
		{name: writtenTwice, times: gigabytes, unit: "GB/s", setup: copying(2, true)},
		{name: "single client put gigabytes of written memory", times: gigabytes, unit: "GB/s", setup: putting(true)},
		{name: "task given gigabytes, its own copy", times: gigabytes, unit: "GB/s", setup: giving(workload.TakeRefs)},
		{name: "task given gigabytes, read in place", times: gigabytes, unit: "GB/s", setup: giving(workload.LookRefs)},
		{name: "single client tasks and get batch", times: 1, setup: tasks(1000)},
		{name: "multi client put gigabytes", times: 8, unit: "GB/s", shared: true, setup: multiPutGigabytes},
		{name: "single client get object containing 10k refs", times: 1, setup: getManyRefs},
		{name: "single client wait 1k refs", times: 1, setup: waitManyRefs},
		{name: "single client tasks sync", times: 1, setup: tasks(1)},
		{name: "single client tasks async", times: 1000, setup: tasks(1000)},
		{name: "multi client tasks async", times: 40_000, shared: true, setup: multiTasks},
		{name: "1:1 actor calls sync", times: 1, shared: true, setup: actorCalls(1, 1)},
		{name: "1:1 actor calls async", times: 1000, shared: true, setup: actorCalls(1000, 1)},
		{name: "1:1 actor calls concurrent", times: 1000, shared: true, setup: actorCalls(1000, 16)},
		{name: "1:n actor calls async", times: 5000 * float64(pairs), shared: true, setup: oneToMany},
		{name: "n:n actor calls async", times: 20_000, shared: true, setup: manyToMany},
		{name: "n:n actor calls with arg async", times: 1000 * float64(pairs), shared: true, setup: manyToManyWithArg},
	}
}
