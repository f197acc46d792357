package simulator

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

var fingerprints = flag.String("fingerprints", "", "the file to which TestFingerprints writes a line for each seed")

// fingerprint identifies all that has happened in a run: the order of the messages, and the trace of all frames.
func fingerprint(r *runner, seed uint64) string {
	outcome, trace := r.run(scenario.Generate(seed), Everything)
	return fmt.Sprintf("steps %d digest %x trace %.8x", outcome.Steps, outcome.Digest, sha256.Sum256([]byte(trace)))
}

// TestFingerprints writes the fingerprint of each seed to a file. If two commits write the same file, they have behaved
// alike in these runs. That is how a refactoring is checked. Without a file, it only checks that the fingerprints of a
// few seeds differ.
func TestFingerprints(t *testing.T) {
	t.Parallel()
	r, count := newRunner(t), *seeds
	if *fingerprints == "" {
		count = 5
	}
	var lines strings.Builder
	previous := ""
	for i := range uint64(count) {
		seed := *firstSeed + i
		current := fingerprint(r, seed)
		if current == previous {
			t.Errorf("seed %d has the fingerprint of the seed before it: %s", seed, current)
		}
		fmt.Fprintf(&lines, "seed %d %s\n", seed, current)
		previous = current
	}
	if *fingerprints == "" {
		return
	}
	if err := os.WriteFile(*fingerprints, []byte(lines.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}
