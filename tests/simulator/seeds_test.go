package simulator

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Int("seeds", 1000, "how many seeds to run")
	processes = flag.Int("processes", 1, "how many seeds run at a time")
	detail    = flag.Int("detail", int(Events),
		"the detail of traces: 1 for events, 2 for the messages between nodes, 3 for all frames")
	reports = flag.Int("reports", 3, "how many failures to shrink and print; the others are only listed")
	explain = flag.String("explain", "", "print only the failures whose line in the summary contains this text")
	save    = flag.String("save", "", "the directory in which to save the shrunk scenarios as examples")
)

const (
	// shrinkAttempts takes about half a minute at worst.
	shrinkAttempts = 1000
	// seedsMax limits the outcomes that a run keeps in memory. One process needs about six hours for them.
	seedsMax = 1_000_000
	// processesPerCPU limits the children. Each of them keeps a CPU busy, and one that waits too long for its turn
	// would reach runLimit.
	processesPerCPU = 4
)

// checkSettings returns an error that names the variable of `make cluster-simulation` whose value cannot be used. It
// creates the folder saveIn.
func checkSettings(seeds, processes, detail int, saveIn string) error {
	switch processesMax := processesPerCPU * runtime.NumCPU(); {
	case seeds < 1 || seeds > seedsMax:
		return fmt.Errorf("SEEDS is %d, but must be from 1 to %d: for more seeds, run several ranges with SEED", seeds,
			seedsMax)
	case processes < 1 || processes > processesMax:
		return fmt.Errorf("PROCESSES is %d, but must be from 1 to %d on this machine, which has %d CPUs", processes,
			processesMax, runtime.NumCPU())
	case detail < int(Silent) || detail > int(Everything):
		return fmt.Errorf("DETAIL is %d, but must be from %d to %d", detail, Silent, Everything)
	case saveIn != "":
		if err := os.MkdirAll(saveIn, 0o750); err != nil {
			return fmt.Errorf("SAVE must name a folder: %w", err)
		}
	}
	return nil
}

func TestUnusableSettingsAreRefusedByName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                     string
		seeds, processes, detail int
		saveIn                   string
	}{
		{"SEEDS", 0, 1, 1, ""},
		{"SEEDS", math.MaxInt, 1, 1, ""},
		{"PROCESSES", 1, 0, 1, ""},
		{"PROCESSES", 1, math.MaxInt, 1, ""},
		{"DETAIL", 1, 1, 4, ""},
		{"SAVE", 1, 1, 1, filepath.Join(os.DevNull, "below")},
	} {
		if err := checkSettings(c.seeds, c.processes, c.detail, c.saveIn); err == nil ||
			!strings.HasPrefix(err.Error(), c.name+" ") {
			t.Errorf("%+v: got %v, want an error that starts with the name", c, err)
		}
	}
}

func TestAMissingFolderForExamplesIsCreated(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new", "examples")
	if err := checkSettings(1, 1, 1, dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Error(err)
	}
}

// title is what a violation is counted under.
func title(v Violation) string { return "invariant " + string(v.Symptom) }

// report shrinks a scenario for as long as it has a violation of the same kind, and describes that violation.
func (r *runner) report(s *scenario.Scenario, v Violation) string {
	same := func(other Violation) bool { return title(other) == title(v) }
	attempts := shrinkAttempts
	if strings.HasPrefix(v.Text, "SIGQUIT") { // Each attempt would take minutes.
		attempts = 0
	}
	small := scenario.Shrink(s, attempts, func(candidate *scenario.Scenario) bool {
		outcome, _ := r.run(candidate, Silent)
		return slices.ContainsFunc(outcome.Violations, same)
	})
	outcome, trace := r.run(small, Detail(*detail))
	if i := slices.IndexFunc(outcome.Violations, same); i >= 0 {
		v = outcome.Violations[i]
	}
	if *save != "" {
		saveExample(r.t, *save, small, v)
	}
	return fmt.Sprintf("seed %d: %s\n%s\n\nReplay it with:\n  make cluster-simulation SEED=%d SEEDS=1 DETAIL=2 "+
		"EXPLAIN=%q\n\nThe shrunk scenario has %v\nIts trace:\n%s",
		s.Seed, title(v), v.Text, s.Seed, title(v), small, trace)
}

// summary adds up the outcomes of seeds.
type summary struct {
	seeds   map[string][]uint64 // by title
	counts  map[string]int
	steps   uint64
	virtual time.Duration
}

func TestSeeds(t *testing.T) { //nolint:paralleltest // It measures the rate of seeds.
	if err := checkSettings(*seeds, *processes, *detail, *save); err != nil {
		t.Fatal(err)
	}
	reporter, outcomes, began := newRunner(t), make([]Outcome, *seeds), time.Now()
	var running sync.WaitGroup
	for first := range *processes {
		r := newRunner(t)
		running.Go(func() {
			for i := first; i < *seeds; i += *processes {
				outcomes[i], _ = r.run(scenario.Generate(*firstSeed+uint64(i)), Silent)
			}
		})
	}
	running.Wait()
	rate, sum, reported := float64(*seeds)/time.Since(began).Minutes(), summary{
		seeds: make(map[string][]uint64), counts: make(map[string]int),
	}, 0
	for i, outcome := range outcomes {
		seed := *firstSeed + uint64(i)
		for _, v := range sum.add(seed, outcome) {
			if strings.Contains(title(v), *explain) && reported < *reports {
				reported++
				fmt.Println(reporter.report(scenario.Generate(seed), v))
			}
			t.Errorf("seed %d violates invariant %s: %s", seed, v.Symptom, v.Text)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sum.seeds)) {
		fmt.Printf("%6d seeds, such as %-18s %s\n", len(sum.seeds[name]),
			fmt.Sprint(sum.seeds[name][:min(3, len(sum.seeds[name]))]), name)
	}
	fmt.Printf("%d seeds from %d, at %.0f seeds a minute in %d process(es). "+
		"The mean seed has %d steps in %v of virtual time.\n",
		*seeds, *firstSeed, rate, *processes, sum.steps/uint64(*seeds),
		(sum.virtual / time.Duration(*seeds)).Round(time.Second))
	if *explain == "" && reported == 0 && *seeds == 1 {
		_, trace := reporter.run(scenario.Generate(*firstSeed), Detail(*detail))
		fmt.Printf("\nThe scenario has %v\nIts trace:\n%s", scenario.Generate(*firstSeed), trace)
	}
	if *explain != "" && reported == 0 && *reports > 0 {
		fmt.Printf("No failure of these seeds contains %q.\n", *explain)
	}
	switch {
	case *seeds < 1000:
	case scenario.IsDurableSeed(*firstSeed): // These events are what invariants 16 and 17 are about.
		sum.checkEvents(t, "durable answer", "durable answer after a restart", "restored checkpoint", replacedCode,
			failedConstructor, replacedHindered, failedSetup, failedStart, survivedEnvironment, survivedReboot,
			survivedAffinity, survivedGroup, deletedByKill, deletedByExit, auditedState, answerAfterError, finalError)
	case scenario.IsBroadcastSeed(*firstSeed):
		sum.checkEvents(t, movedReader, failedSource, reconstructedRead)
	case scenario.IsSpeculationSeed(*firstSeed):
		sum.checkEvents(t, extraAttempt, extraAttemptRead, loserFinished, silenceBridged)
	default:
		sum.checkComplete(t)
	}
}

// add counts an outcome, and returns its first violation of each kind.
func (s *summary) add(seed uint64, outcome Outcome) (distinct []Violation) {
	s.steps, s.virtual = s.steps+outcome.Steps, s.virtual+outcome.Elapsed
	for name, n := range outcome.Counts {
		s.counts[name] += n
	}
	for _, v := range outcome.Violations {
		if name := title(v); !slices.Contains(s.seeds[name], seed) {
			s.seeds[name], distinct = append(s.seeds[name], seed), append(distinct, v)
		}
	}
	return distinct
}

// checkComplete fails if the generator has lost a kind of fault or operation.
func (s *summary) checkComplete(t *testing.T) {
	t.Helper()
	for _, kind := range scenario.FaultKinds {
		if s.counts["fault "+string(kind)] == 0 {
			t.Errorf("no seed has injected the fault %s", kind)
		}
	}
	for _, kind := range scenario.Kinds {
		if s.counts["operation "+string(kind)] == 0 {
			t.Errorf("no seed has run the operation %s", kind)
		}
	}
}

// checkEvents fails if the seeds no longer reach some events.
func (s *summary) checkEvents(t *testing.T, events ...string) {
	t.Helper()
	for _, event := range events {
		if fmt.Printf("%d times: %s\n", s.counts[event], event); s.counts[event] == 0 {
			t.Errorf("no seed has had the event %q", event)
		}
	}
}

// The second process runs the seeds in reverse order, so that a run cannot depend on its process or on the runs before
// it.
func TestASeedReplaysExactly(t *testing.T) {
	t.Parallel()
	replayed := min(*seeds, 1000)
	fingerprints := [2][]string{make([]string, replayed), make([]string, replayed)}
	var running sync.WaitGroup
	for pass := range fingerprints {
		r := newRunner(t)
		running.Go(func() {
			for i := range replayed {
				if pass == 1 {
					i = replayed - 1 - i
				}
				outcome, trace := r.run(scenario.Generate(*firstSeed+uint64(i)), Everything)
				fingerprints[pass][i] = fmt.Sprintf("%d steps with the digest %x, and a trace of %d lines with "+
					"the hash %.8x",
					outcome.Steps, outcome.Digest, strings.Count(trace, "\n"), sha256.Sum256([]byte(trace)))
			}
		})
	}
	running.Wait()
	for i := range replayed {
		if first, second := fingerprints[0][i], fingerprints[1][i]; first != second {
			seed := *firstSeed + uint64(i)
			t.Errorf("seed %d has %s, and then %s. %s", seed, first, second,
				newRunner(t).firstDifference(scenario.Generate(seed)))
		}
	}
}

// firstDifference repeats a scenario until its trace changes, and shows the place.
func (r *runner) firstDifference(s *scenario.Scenario) string {
	_, trace := r.run(s, Everything)
	first := strings.Split(trace, "\n")
	for range 20 {
		_, trace = r.run(s, Everything)
		for i, line := range strings.Split(trace, "\n") {
			if line != first[min(i, len(first)-1)] {
				return fmt.Sprintf("The last of these lines can also be %q:\n%s", line,
					strings.Join(first[max(0, i-5):min(i+1, len(first))], "\n"))
			}
		}
	}
	return "Further runs had equal traces."
}

func TestTheDetailOfATraceDoesNotChangeARun(t *testing.T) {
	t.Parallel()
	r, digests := newRunner(t), make(map[uint64]bool)
	for seed := range uint64(30) {
		silent, nothing := r.run(scenario.Generate(seed), Silent)
		detailed, trace := r.run(scenario.Generate(seed), Everything)
		if silent.Digest != detailed.Digest || digests[silent.Digest] || nothing != "" || trace == "" {
			t.Errorf("seed %d has the digests %x and %x, and traces of %d and %d bytes", seed, silent.Digest,
				detailed.Digest, len(nothing), len(trace))
		}
		digests[silent.Digest] = true
	}
}
