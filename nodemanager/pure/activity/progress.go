package activity

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// briefGroups is how many groups of failures a job has in a list of all jobs.
const briefGroups = 3

// Live counts the unfinished tasks of a function that are on one node, whichever node owns them.
type Live struct{ Waiting, Running uint64 }

// Share returns this node's part of a job's progress, for Merge. If brief is set, it has no functions, no edges and no
// stacks.
func (j *Job) Share(live map[*Function]Live, brief bool, now int64) *mobulav1.JobProgress {
	p := &mobulav1.JobProgress{
		JobId:            bytes.Clone(j.id[:]),
		Entrypoint:       j.Entrypoint,
		StartedUnixNs:    j.started,
		Total:            new(mobulav1.FunctionProgress),
		LastFailedUnixNs: j.failures.last,
	}
	for _, f := range j.functions {
		row := f.row(live[f], now)
		addProgress(p.Total, row)
		if brief {
			continue
		}
		p.Functions = append(p.Functions, row)
		for _, e := range f.inputs {
			p.Edges = append(p.Edges,
				&mobulav1.FunctionEdge{Producer: e.producer, Consumer: f.name, Count: e.count, SizeBytes: e.bytes})
		}
	}
	sortEdges(p.Edges)
	groups := slices.Clone(j.failures.groups)
	sortFailures(groups)
	if brief {
		groups = groups[:min(len(groups), briefGroups)]
	} else {
		p.ArgumentsOmitted = j.argumentsOmitted
	}
	for _, g := range groups {
		g = proto.CloneOf(g)
		if brief {
			g.Error.Stack, g.Error.Chain, g.Error.Cause = "", g.Error.Chain[:min(1, len(g.Error.Chain))], nil
		}
		p.Failures = append(p.Failures, g)
	}
	return p
}

func (f *Function) row(live Live, now int64) *mobulav1.FunctionProgress {
	row := &mobulav1.FunctionProgress{
		Function:             f.name,
		Kind:                 f.kind,
		Submitted:            f.submitted,
		Waiting:              live.Waiting,
		Running:              live.Running,
		Finished:             f.finished,
		Failed:               f.failed,
		Retries:              f.retries,
		RunNs:                f.runNs,
		MaxNs:                f.maxNs,
		PerSecond:            f.rate.perSecond(f.firstSubmitted, now),
		FirstSubmittedUnixNs: f.firstSubmitted,
		LastEndedUnixNs:      f.lastEnded,
		PeakMemoryBytes:      f.peakBytes,
		MemoryOveruse:        f.memoryOveruse.row(),
		CpuOveruse:           f.cpuOveruse.row(),
	}
	for kind, count := range f.failedByKind {
		addCount(&row.FailedByKind, strings.TrimPrefix(kind.String(), "ERROR_KIND_"), count)
	}
	for bucket, count := range &f.runTimes {
		if count > 0 {
			addCount(&row.RunHistogram, uint32(bucket), count)
		}
	}
	return row
}

// addCount adds to an entry of a map, which may be nil.
func addCount[K comparable](counts *map[K]uint64, key K, count uint64) {
	if *counts == nil {
		*counts = make(map[K]uint64)
	}
	(*counts)[key] += count
}

// Merge sums up the shares of several nodes, and derives the figures that cannot be summed. It returns the jobs, newest
// first. If brief is set, each job keeps only its largest groups of failures. Merge takes ownership of the shares.
func Merge(shares []*mobulav1.JobProgress, brief bool) []*mobulav1.JobProgress {
	jobs := mergeBy(shares, func(p *mobulav1.JobProgress) string { return string(p.GetJobId()) }, addJob)
	for _, p := range jobs {
		completeJob(p, brief)
	}
	SortJobs(jobs)
	return jobs
}

// SortJobs puts the newest job first.
func SortJobs(jobs []*mobulav1.JobProgress) {
	slices.SortFunc(jobs, func(a, b *mobulav1.JobProgress) int {
		return cmp.Or(cmp.Compare(b.GetStartedUnixNs(), a.GetStartedUnixNs()),
			bytes.Compare(a.GetJobId(), b.GetJobId()))
	})
}

// mergeBy adds each row to the first row that has the same key, and returns those first rows in their order.
func mergeBy[R any, K comparable](rows []*R, key func(*R) K, add func(to, from *R)) []*R {
	first := make(map[K]*R, len(rows))
	var merged []*R
	for _, row := range rows {
		if to := first[key(row)]; to != nil {
			add(to, row)
			continue
		}
		first[key(row)] = row
		merged = append(merged, row)
	}
	return merged
}

// earliest returns the earlier of two times, of which 0 means none.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func addJob(to, from *mobulav1.JobProgress) {
	to.Entrypoint, to.StartedUnixNs = cmp.Or(to.Entrypoint, from.GetEntrypoint()),
		earliest(to.StartedUnixNs, from.GetStartedUnixNs())
	to.Total = cmp.Or(to.Total, new(mobulav1.FunctionProgress))
	addProgress(to.Total, from.GetTotal())
	to.Functions, to.Edges = append(to.Functions, from.GetFunctions()...), append(to.Edges, from.GetEdges()...)
	to.Failures = append(to.Failures, from.GetFailures()...)
	to.LastFailedUnixNs = max(to.LastFailedUnixNs, from.GetLastFailedUnixNs())
	to.ArgumentsOmitted += from.GetArgumentsOmitted()
}

func addProgress(to, from *mobulav1.FunctionProgress) {
	to.Submitted += from.GetSubmitted()
	to.Waiting += from.GetWaiting()
	to.Running += from.GetRunning()
	to.Finished += from.GetFinished()
	to.Failed += from.GetFailed()
	to.Retries += from.GetRetries()
	to.RunNs += from.GetRunNs()
	to.PerSecond += from.GetPerSecond()
	to.PeakMemoryBytes = max(to.PeakMemoryBytes, from.GetPeakMemoryBytes())
	to.MemoryOveruse = worseOveruse(to.MemoryOveruse, from.GetMemoryOveruse())
	to.CpuOveruse = worseOveruse(to.CpuOveruse, from.GetCpuOveruse())
	to.MaxNs, to.LastEndedUnixNs = max(to.MaxNs, from.GetMaxNs()), max(to.LastEndedUnixNs, from.GetLastEndedUnixNs())
	to.FirstSubmittedUnixNs = earliest(to.FirstSubmittedUnixNs, from.GetFirstSubmittedUnixNs())
	for kind, count := range from.GetFailedByKind() {
		addCount(&to.FailedByKind, kind, count)
	}
	for bucket, count := range from.GetRunHistogram() {
		addCount(&to.RunHistogram, bucket, count)
	}
}

func addFailures(to, from *mobulav1.FailureGroup) {
	messages := append(append([]string{messageOf(to.GetError()), messageOf(from.GetError())}, to.OtherMessages...),
		from.OtherMessages...)
	to.Count += from.GetCount()
	to.LastUnixNs = max(to.LastUnixNs, from.GetLastUnixNs())
	if from.GetFirstUnixNs() < to.FirstUnixNs {
		to.FirstUnixNs, to.Error, to.NodeId = from.GetFirstUnixNs(), from.GetError(), from.GetNodeId()
	}
	if to.OtherMessages = nil; !keyOf(to).isConsequence() {
		for _, message := range messages {
			addMessage(to, message)
		}
	}
}

// completeJob merges the rows that addJob has collected.
func completeJob(p *mobulav1.JobProgress, brief bool) {
	p.Functions = mergeBy(p.Functions, func(f *mobulav1.FunctionProgress) functionKey {
		return functionKey{f.GetFunction(), f.GetKind()}
	}, addProgress)
	slices.SortStableFunc(p.Functions, func(a, b *mobulav1.FunctionProgress) int {
		return cmp.Compare(a.GetFirstSubmittedUnixNs(), b.GetFirstSubmittedUnixNs())
	})
	p.Total = cmp.Or(p.Total, new(mobulav1.FunctionProgress))
	completeProgress(p.Total)
	for _, f := range p.Functions {
		completeProgress(f)
	}
	p.Edges = mergeBy(p.Edges, func(e *mobulav1.FunctionEdge) [2]string {
		return [2]string{e.GetProducer(), e.GetConsumer()}
	}, func(to, from *mobulav1.FunctionEdge) {
		to.Count += from.GetCount()
		to.SizeBytes += from.GetSizeBytes()
	})
	sortEdges(p.Edges)
	p.Failures = mergeBy(p.Failures, keyOf, addFailures)
	sortFailures(p.Failures)
	if brief {
		p.Failures = p.Failures[:min(len(p.Failures), briefGroups)]
	}
	p.FailuresOmitted = p.Total.GetFailed()
	for _, g := range p.Failures {
		p.FailuresOmitted -= min(p.FailuresOmitted, g.GetCount())
	}
}

// completeProgress derives the queued tasks and the percentiles. The nodes answer at slightly different times, and a
// node may run tasks whose owner is not among the shares. So the live tasks are limited to those that the owners count
// as unfinished.
func completeProgress(f *mobulav1.FunctionProgress) {
	unfinished := f.Submitted - min(f.Submitted, f.Finished+f.Failed)
	f.Running = min(f.Running, unfinished)
	f.Waiting = min(f.Waiting, unfinished-f.Running)
	f.Queued = unfinished - f.Running - f.Waiting
	f.MedianNs, f.P95Ns = min(percentile(f.RunHistogram, 0.5), f.MaxNs), min(percentile(f.RunHistogram, 0.95), f.MaxNs)
	f.RunHistogram = nil
}

// percentile returns the middle of the bucket in which a fraction of all run times is reached, or 0 if there are none.
func percentile(counts map[uint32]uint64, fraction float64) int64 {
	total := uint64(0)
	for _, count := range counts {
		total += count
	}
	left := uint64(math.Ceil(fraction * float64(total)))
	for _, bucket := range slices.Sorted(maps.Keys(counts)) {
		if counts[bucket] >= left {
			return (bucketStart(bucket) + bucketStart(bucket+1)) / 2
		}
		left -= counts[bucket]
	}
	return 0
}

func sortEdges(edges []*mobulav1.FunctionEdge) {
	slices.SortFunc(edges, func(a, b *mobulav1.FunctionEdge) int {
		return cmp.Or(cmp.Compare(b.GetCount(), a.GetCount()), cmp.Compare(a.GetProducer(), b.GetProducer()),
			cmp.Compare(a.GetConsumer(), b.GetConsumer()))
	})
}

// sortFailures puts the largest group first. Groups that are only consequences come after all others.
func sortFailures(groups []*mobulav1.FailureGroup) {
	slices.SortStableFunc(groups, func(a, b *mobulav1.FailureGroup) int {
		return cmp.Or(trueFirst(!keyOf(a).isConsequence(), !keyOf(b).isConsequence()),
			cmp.Compare(b.GetCount(), a.GetCount()), cmp.Compare(a.GetFirstUnixNs(), b.GetFirstUnixNs()))
	})
}
