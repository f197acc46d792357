package main

import (
	"context"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/examples/wordindex/index"
)

// parts is the number of parts of the finished index. Each part has its own tree of merges, so that even the final
// merges can use all CPUs of a small machine.
const parts = 8

// job tracks the tasks that build an index.
type job struct {
	// steps are the intermediate results, which only other tasks need. advance removes those that are ready.
	steps []step
	// parts has the parts of the finished index, and summaries their summaries.
	parts     [parts]mobula.Ref[*index.Index]
	summaries [parts]mobula.Ref[index.Summary]
	// tasks is the total number of tasks. finished is the number of finished tasks at the last call of advance.
	tasks, finished int
	// read is the total size in bytes of the batches that were finished at the last call of advance.
	read int64
}

// step is an intermediate result.
type step struct {
	ref mobula.Ref[*index.Index]
	// bytes is the size of the files that were read for it; 0 for a merge.
	bytes int64
}

// start submits all tasks of the job without waiting for any of them. It passes the refs of pending results as
// arguments to other tasks. The runtime starts each task when its arguments are ready.
func start(ctx context.Context, c *corpus, batches []Batch, fan, top int) (*job, error) {
	packageOf, err := mobula.Put(ctx, c.packageOf) // sent once, and not with each call
	if err != nil {
		return nil, err
	}
	j := &job{}
	var indexes []mobula.Ref[*index.Index]
	for _, b := range batches {
		x := IndexFilesRemote(ctx, b)
		indexes = append(indexes, x)
		j.steps = append(j.steps, step{ref: x, bytes: b.Bytes})
	}
	for n := range j.parts {
		j.parts[n] = j.merge(ctx, index.Part{Number: n, Of: parts}, indexes, fan)
		j.summaries[n] = SummariseRefs(ctx, j.parts[n], packageOf, mobula.Val(top))
	}
	j.tasks = len(j.steps) + len(j.parts) + len(j.summaries)
	return j, nil
}

// merge submits a tree of merges that builds one part of an index from the indexes of all batches, and returns its
// root. At most fan indexes are merged at a time.
func (j *job) merge(
	ctx context.Context, part index.Part, indexes []mobula.Ref[*index.Index], fan int,
) mobula.Ref[*index.Index] {
	for {
		var merged []mobula.Ref[*index.Index]
		for group := range slices.Chunk(indexes, fan) {
			var from [mergeMax]mobula.Ref[*index.Index]
			for i := range from {
				from[i] = mobula.Val[*index.Index](nil)
			}
			copy(from[:], group)
			merged = append(merged, MergeRefs(ctx, mobula.Val(part), from[0], from[1], from[2], from[3]))
		}
		if len(merged) == 1 {
			return merged[0]
		}
		for _, x := range merged {
			j.steps = append(j.steps, step{ref: x})
		}
		indexes = merged
	}
}

// summary waits for the job and returns the summary of the whole index. If a task fails, all tasks that need its result
// fail too. Every part needs every batch, so the first Get returns the error of a failed batch.
func (j *job) summary(ctx context.Context, top int) (index.Summary, error) {
	var all [parts]index.Summary
	for n, ref := range j.summaries {
		var err error
		if all[n], err = ref.Get(ctx); err != nil {
			return index.Summary{}, err
		}
	}
	return index.Combine(top, all[:]...), nil
}

// advance counts the finished tasks for the progress bar. It also releases the intermediate results that are ready, so
// that their memory can be reused. It must not run concurrently with itself.
func (j *job) advance() {
	waiting := j.steps[:0]
	for _, s := range j.steps {
		if !s.ref.Ready() {
			waiting = append(waiting, s)
			continue
		}
		s.ref.Release() // the object stays alive while a task still needs it
		j.read += s.bytes
	}
	j.steps = waiting
	j.finished = j.tasks - len(j.steps)
	for n := range j.parts {
		if !j.parts[n].Ready() {
			j.finished--
		}
		if !j.summaries[n].Ready() {
			j.finished--
		}
	}
}
