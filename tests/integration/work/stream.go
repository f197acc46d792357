package work

import (
	"context"
	"fmt"
	"iter"
	"os"
	"sync/atomic"

	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
)

// Count counts from 1 to n.
//
//mobula:remote
func Count(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range n {
			if !yield(i + 1) {
				return
			}
		}
	}
}

// Paces counts without end, and tells the gate of each number before it is given, and of the end of the loop.
//
//mobula:remote
func Paces(ctx context.Context, address string) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		defer func() { _, _ = gate.Pass(context.WithoutCancel(ctx), address, "end") }()
		for i := 1; ; i++ {
			if _, err := gate.Pass(ctx, address, fmt.Sprint(i)); !yield(i, err) {
				return
			}
		}
	}
}

// CountTo counts to n and fails then with ErrEmpty.
//
//mobula:remote
func CountTo(n int) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for i := range n {
			if !yield(i+1, nil) {
				return
			}
		}
		yield(0, fmt.Errorf("after %d: %w", n, ErrEmpty))
	}
}

// Blocks gives n blocks of so many bytes.
//
//mobula:remote
func Blocks(n, size int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range n {
			b := make([]byte, size)
			b[0], b[size-1] = byte(i), byte(i)
			if !yield(b) {
				return
			}
		}
	}
}

// CrashOnce counts to n. The first attempt ends its process half way.
//
//mobula:remote isolation=process
func CrashOnce(path string, n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range n {
			if i == n/2 {
				if f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
					_ = f.Close()
					os.Exit(3) //nolint:forbidigo // the crash
				}
			}
			if !yield(i + 1) {
				return
			}
		}
	}
}

// SumOf adds up the numbers of a stream that it has made.
//
//mobula:remote
func SumOf(ctx context.Context, n int) (int, error) {
	sum := 0
	for i, err := range CountRemote(ctx, n).All(ctx) {
		if err != nil {
			return 0, err
		}
		sum += i
	}
	return sum, nil
}

// Reel is an actor that gives a stream.
//
//mobula:actor
type Reel struct{ turns atomic.Int64 }

// Turn gives the numbers of its next n turns.
func (r *Reel) Turn(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for range n {
			r.turns.Add(1)
			if !yield(int(r.turns.Load())) {
				return
			}
		}
	}
}

// Turns returns how often it has turned.
func (r *Reel) Turns() int { return int(r.turns.Load()) }
