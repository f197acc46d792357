package main

import "github.com/mobula-dev/mobula/internal/bytesize"

// size is a flag for a number of bytes with an optional unit. It implements pflag.Value.
type size uint64

// Set reads "512MiB", "1.5g", "2 GB" or a plain number of bytes.
func (s *size) Set(text string) error {
	n, err := bytesize.Parse(text)
	if err == nil {
		*s = size(n)
	}
	return err
}

// String writes the size with a unit.
func (s *size) String() string {
	if *s == 0 {
		return ""
	}
	return formatBytes(uint64(*s))
}

// Type names the flag's value in help.
func (s *size) Type() string { return "size" }

// formatBytes formats a number of bytes with a unit.
func formatBytes(n uint64) string { return bytesize.Format(n) }
