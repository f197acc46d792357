package main

import (
	"context"
	"fmt"
	"reflect"

	"github.com/mobula-dev/mobula/examples/wordindex/index"
)

// sequential builds the index and its summary in this process, with the same code but without Mobula. It reads the
// files one at a time into a single index, so it has nothing to merge.
func sequential(ctx context.Context, c *corpus, top int) (*index.Index, index.Summary, error) {
	x, err := IndexFiles(ctx, c.all())
	if err != nil {
		return nil, index.Summary{}, err
	}
	return x, Summarise(x, c.packageOf, top), nil
}

// compare returns an error if the job's index or summary differs from that of the sequential run.
func (j *job) compare(ctx context.Context, got index.Summary, whole *index.Index, want index.Summary) error {
	for n, ref := range j.parts {
		part := index.Part{Number: n, Of: parts}
		if err := ref.View(ctx, func(x *index.Index) error { return x.Compare(whole, part) }); err != nil {
			return fmt.Errorf("compare part %d of the index with the sequential run's: %w", n, err)
		}
	}
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf("the summary is %+v, but the sequential run's is %+v", got, want)
	}
	return nil
}
