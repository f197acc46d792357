//go:build !linux || portable

package oom

// emptySource reports that all memory is free. On systems other than Linux, the operating system handles a shortage.
type emptySource struct{}

func systemSource() Source { return emptySource{} }

// Use implements Source.
func (emptySource) Use() (used, total uint64, err error) { return 0, 1, nil }

// Groups implements Source.
func (emptySource) Groups([]int) map[int]uint64 { return nil }
