//go:build !portable

package workerpool

// executableCopies does nothing, because Linux starts a program by its descriptor.
type executableCopies struct{}

func newExecutableCopies(string) *executableCopies { return nil }

func (*executableCopies) use(_ *Spec, then func()) (release func(), err error) { return then, nil }
