package activity

import (
	"math/bits"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// edgesMax is how many edges between functions a job keeps.
const edgesMax = 2000

// Function counts the tasks of one function of one job.
type Function struct {
	functionKey
	job *Job

	submitted, finished, failed, retries uint64
	firstSubmitted, lastEnded            int64
	runNs, maxNs                         int64
	rate                                 rate
	failedByKind                         map[mobulav1.ErrorKind]uint64
	inputs                               map[string]*edge // by the name of the producer
	// saves the lookup if consecutive arguments have the same producer
	lastInput *edge
	runTimes  histogram

	peakBytes                 uint64
	memoryOveruse, cpuOveruse overuse
}

// edge counts the arguments that a function has received from one producer.
type edge struct {
	producer     string
	count, bytes uint64
}

// Name returns the name under which the function is counted.
func (f *Function) Name() string { return f.name }

// Submitted counts a new task.
func (f *Function) Submitted(now int64) {
	if f.submitted == 0 {
		f.firstSubmitted = now
	}
	f.submitted++
}

// Finished counts a task that has succeeded.
func (f *Function) Finished(now int64) {
	f.finished++
	f.lastEnded = now
	f.rate.add(now)
}

// Failed counts a task that has failed. It reports whether the task is the first failure of its group or of the
// function.
func (f *Function) Failed(e *mobulav1.ErrorValue, now int64) (first bool) {
	f.failed++
	f.lastEnded = now
	f.rate.add(now)
	if f.failedByKind == nil {
		f.failedByKind = make(map[mobulav1.ErrorKind]uint64)
	}
	f.failedByKind[knownKind(e)]++
	return f.job.failures.add(f.name, e, now) || f.failed == 1
}

// Retried counts an attempt after a task's first.
func (f *Function) Retried() { f.retries++ }

// Received counts an argument that a task of the function producer has returned. producer is empty if it is not known.
func (f *Function) Received(producer string, bytes uint64) {
	e := f.lastInput
	if e == nil || e.producer != producer {
		if e = f.edgeFrom(producer); e == nil {
			f.job.argumentsOmitted++
			return
		}
		f.lastInput = e
	}
	e.count++
	e.bytes += bytes
}

// edgeFrom returns the edge from a producer. It returns nil if there is none and the job has no room for another.
func (f *Function) edgeFrom(producer string) *edge {
	e := f.inputs[producer]
	if e == nil && f.job.edges < edgesMax {
		if f.inputs == nil {
			f.inputs = make(map[string]*edge)
		}
		e = &edge{producer: producer}
		f.inputs[producer] = e
		f.job.edges++
	}
	return e
}

// Ran records the run time of an attempt that a worker has returned.
func (f *Function) Ran(ns int64) {
	f.runNs += ns
	f.maxNs = max(f.maxNs, ns)
	f.runTimes[bucketOf(ns)]++
}

// histogram counts run times in four buckets for each power of two, from 4 ns to 2⁴⁸ ns, which is 78 hours. The middle
// of a bucket is within 12.5 % of all its values.
type histogram [46 * 4]uint64

// bucketOf returns the bucket of a run time.
func bucketOf(ns int64) int {
	ns = min(max(ns, 4), 1<<48-1)
	shift := bits.Len64(uint64(ns)) - 3
	return shift*4 + int(ns>>shift) - 4
}

// bucketStart returns the shortest run time of a bucket.
func bucketStart(bucket uint32) int64 { return int64(4+bucket%4) << (bucket / 4) }

// A rate counts events in ticks of 2³⁰ ns, which is 1.07 s and needs no division.
const tickShift, rateTicks = 30, 5

// rate measures how often something has happened in the last rateTicks ticks.
type rate struct {
	tick   int64 // the tick of the latest event
	counts [8]uint32
}

func (r *rate) add(now int64) {
	if tick := now >> tickShift; tick > r.tick {
		for t := max(r.tick+1, tick-7); t <= tick; t++ {
			r.counts[t&7] = 0
		}
		r.tick = tick
	}
	r.counts[r.tick&7]++
}

// perSecond returns the rate at the time now. No event can have happened before since.
func (r *rate) perSecond(since, now int64) float64 {
	first, events := max(0, max(now>>tickShift, r.tick)-rateTicks+1), 0.0
	for t := first; t <= r.tick; t++ {
		events += float64(r.counts[t&7])
	}
	// A window of less than a second would exaggerate the first events.
	return events / max(1, float64(now-max(since, first<<tickShift))/1e9)
}
