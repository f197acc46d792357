// Package replay tests that a failed Go task can run again without its cluster. The stored sample needs the name and
// the signature of Digest.
package replay

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Digest hashes its arguments, changes them, and fails with the hash.
//
//mobula:remote
func Digest(name string, data []byte, counts map[string]int) error {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %x %v", name, data, counts))
	clear(data)
	clear(counts)
	return fmt.Errorf("digest %x", sum)
}

// Parent fails because Digest does.
//
//mobula:remote
func Parent(ctx context.Context) error {
	_, err := DigestRemote(ctx, "child", nil, nil).Get(ctx)
	return fmt.Errorf("call the child: %w", err)
}

// Hold fails with refs in its argument.
//
//mobula:remote
func Hold(refs []mobula.Ref[int]) error { return fmt.Errorf("holds %d", len(refs)) }

// fixed stands for a correction. It is set only in the process of the tests.
var fixed bool

// Attempt panics in a worker. Otherwise it returns its argument and the number of its attempt.
//
//mobula:remote
func Attempt(ctx context.Context, text string) (string, int) {
	if !fixed {
		panic("not fixed")
	}
	info, _ := mobula.Task(ctx)
	return text, info.Attempt
}

// Count yields the numbers below n. In a worker, it then fails.
//
//mobula:remote
func Count(n int) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for i := range n {
			if !yield(i, nil) {
				return
			}
		}
		if !fixed {
			yield(0, errors.New("not fixed"))
		}
	}
}
