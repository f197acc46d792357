package main

import (
	"context"
	"sync"

	"github.com/mobula-dev/mobula/examples/wordindex/index"
)

// These ordinary functions run as tasks. The annotation above each function makes go generate write a stub for it, such
// as IndexFilesRemote for IndexFiles. The stub submits a task instead of calling the function. job.go has the calls.

// builders lets a task reuse the builder of an earlier task. The tasks of a job share a long-running worker process.
var builders = sync.Pool{New: func() any { return index.NewBuilder() }}

// IndexFiles returns the index of the files of a batch.
//
//mobula:remote
func IndexFiles(ctx context.Context, batch Batch) (*index.Index, error) {
	b, _ := builders.Get().(*index.Builder)
	defer builders.Put(b)
	b.Reset()
	if err := batch.read(ctx, func(number int, text []byte) { b.Add(uint32(number), text) }); err != nil {
		return nil, err
	}
	return b.Index(), nil
}

// Merge merges one part of up to four indexes, and skips the indexes that are nil. The option view makes the task read
// the indexes from shared memory without a copy, so it touches only its own part of each index.
//
//mobula:remote view=a,b,c,d
func Merge(part index.Part, a, b, c, d *index.Index) *index.Index {
	from := make([]*index.Index, 0, mergeMax)
	for _, x := range []*index.Index{a, b, c, d} {
		if x != nil {
			from = append(from, x)
		}
	}
	return index.Merge(part, from...)
}

// mergeMax is how many indexes a call of Merge takes.
const mergeMax = 4

// Summarise returns the summary of a part of the index; packageOf has the number of each file's package.
//
//mobula:remote view=part,packageOf
func Summarise(part *index.Index, packageOf []uint32, top int) index.Summary {
	return index.Summarise(part, packageOf, top)
}
