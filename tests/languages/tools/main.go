// Tools is a program of Go for the test of tests/languages: its functions are called from all languages, and its main
// calls those of all languages.
package main

import (
	"context"
	"errors"
	"iter"
	"os"

	"go.opentelemetry.io/otel/baggage"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Add returns the sum of a and b. It adds 100 if the baggage has come through all languages.
//
//mobula:remote
func Add(ctx context.Context, a, b int) int {
	if baggage.FromContext(ctx).Member("way").Value() == awkward+" python typescript" {
		return a + b + 100
	}
	return a + b
}

// awkward is a value that baggage must escape.
const awkward = "a b+c,d;e=%41ü"

// Echo returns what it is given.
//
//mobula:remote
func Echo(v any) any { return v }

// Count gives the numbers from 0 up to n.
//
//mobula:remote
func Count(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range n {
			if !yield(i) {
				return
			}
		}
	}
}

// Fail returns an error with a text.
//
//mobula:remote
func Fail(text string) error { return errors.New(text) }

// Die ends its process.
//
//mobula:remote max_retries=0 isolation=process
func Die() { os.Exit(3) } //nolint:forbidigo // that is what it is for

// Wait waits until it is cancelled.
//
//mobula:remote
func Wait(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// Double returns the numbers times two.
//
//mobula:remote
func Double(xs []float64) []float64 {
	for i := range xs {
		xs[i] *= 2
	}
	return xs
}

// Counter counts.
//
//mobula:actor
type Counter struct{ n int }

// NewCounter returns a Counter that begins at n.
func NewCounter(n int) *Counter { return &Counter{n: n} }

// Add adds to the count and returns it.
func (c *Counter) Add(by int) int {
	c.n += by
	return c.n
}

func main() {
	var err error
	if len(os.Args) > 1 && os.Args[1] == "stop" {
		err = stopAll(context.Background(), os.Stdout)
	} else {
		err = drive(context.Background(), os.Stdout, len(os.Args) > 1)
	}
	if err != nil {
		_, _ = os.Stderr.WriteString(err.Error() + "\n") // there is nobody else to tell
		os.Exit(1)                                       //nolint:forbidigo // this is main
	}
}
