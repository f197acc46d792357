// Package rapidfuzz runs a property of rapid as a fuzz target.
package rapidfuzz

import (
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"
)

const (
	seeds = 3
	// seedBytes is enough for 8,192 draws. rapid skips an input that ends before the property has finished.
	seedBytes = 64 << 10
)

// Run fuzzes the property. Its seeds are the same in every run.
func Run(f *testing.F, property func(*rapid.T)) {
	f.Helper()
	source := rand.NewChaCha8([32]byte{})
	for range seeds {
		seed := make([]byte, seedBytes)
		if _, err := source.Read(seed); err != nil {
			f.Fatal(err)
		}
		f.Add(seed)
	}
	f.Fuzz(rapid.MakeFuzz(property))
}
