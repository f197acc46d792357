package simulator

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// example is a shrunk scenario in testdata. Any change of the product can change its schedule, so the tests try many
// schedules.
type example struct {
	Symptom  Symptom
	Scenario *scenario.Scenario
}

// zeroField matches the fields that an example need not spell out.
var zeroField = regexp.MustCompile(`"\w+":(0|false|null|""|\[\]),|,"\w+":(0|false|null|""|\[\])(})`)

func saveExample(t *testing.T, dir string, s *scenario.Scenario, v Violation) {
	t.Helper()
	e, name := example{Symptom: v.Symptom, Scenario: s}, string(v.Symptom)
	encoded, err := json.Marshal(e)
	must(err)
	encoded = zeroField.ReplaceAll(zeroField.ReplaceAll(encoded, []byte("$3")), []byte("$3"))
	path := filepath.Join(dir, regexp.MustCompile(`\W+`).ReplaceAllString(name, "-")+".json")
	if err := os.WriteFile(path, append(encoded, '\n'), 0o600); err != nil {
		t.Errorf("save the shrunk scenario: %v", err) // The caller still prints its report.
		return
	}
	fmt.Println("The shrunk scenario is saved in", path)
}

func readExamples(t *testing.T, dir string) map[string]example {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	examples := make(map[string]example)
	for _, entry := range entries {
		var e example
		encoded, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err == nil {
			err = json.Unmarshal(encoded, &e)
		}
		if err != nil {
			t.Fatalf("%s: %v", entry.Name(), err)
		}
		examples[strings.TrimSuffix(entry.Name(), ".json")] = e
	}
	return examples
}

// requireNoViolation runs a scenario, and fails the test with a trace if an invariant is violated.
func requireNoViolation(t *testing.T, r *runner, s *scenario.Scenario) Outcome {
	t.Helper()
	outcome, _ := r.run(s, Silent)
	if len(outcome.Violations) > 0 {
		_, trace := r.run(s, Messages)
		t.Fatalf("invariant %s: %s\nThe scenario has %v\nIts trace:\n%s", outcome.Violations[0].Symptom,
			outcome.Violations[0].Text, s, trace)
	}
	return outcome
}

var schedules = flag.Uint64("schedules", 40, "the number of schedules under which each fixed example runs")

func TestFixedFaultsStayFixed(t *testing.T) {
	t.Parallel()
	for name, e := range readExamples(t, "testdata/fixed") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRunner(t)
			for i := range *schedules {
				s := *e.Scenario
				s.Seed += i
				requireNoViolation(t, r, &s)
			}
		})
	}
}

// The creator drops its handle while a third node keeps it. The loss of the host may come before or after the commits
// of the release and of the host's claim, and the holder may read the record before any of them.
func TestAHolderRestartsAnActorWheneverItsHostIsLostAroundItsRelease(t *testing.T) {
	t.Parallel()
	examples := readExamples(t, "testdata/fixed")
	for _, name := range []string{
		"a-host-is-lost-while-its-owner-releases-the-actor",
		"two-holders-call-an-actor-that-was-lost-during-its-release",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRunner(t)
			for i := range uint64(200) {
				s := *examples[name].Scenario
				s.Seed += i
				s.Faults = slices.Clone(s.Faults)
				s.Faults[0].Delay = time.Duration(i) * 500 * time.Microsecond
				requireNoViolation(t, r, &s)
			}
		})
	}
}
