package simulator

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// example is a shrunk scenario in testdata. Any change of the product can change its schedule, so the tests try many schedules.
type example struct {
	Symptom  Symptom
	Cause    string // empty if the violation was unexpected
	Scenario *scenario.Scenario
}

// zeroField matches the fields that an example need not spell out.
var zeroField = regexp.MustCompile(`"\w+":(0|false|null|""|\[\]),|,"\w+":(0|false|null|""|\[\])(})`)

func saveExample(t *testing.T, dir string, s *scenario.Scenario, v Violation) {
	t.Helper()
	e, name := example{Symptom: v.Symptom, Scenario: s}, string(v.Symptom)
	if v.Cause != nil {
		e.Cause, name = v.Cause.Name, fmt.Sprintf("step %s %s, invariant %.1s, seed %d", v.Cause.Step, v.Cause.Name, v.Symptom, s.Seed)
	}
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

// search runs an example under some schedules, and returns the first scenario with a violation that passes a test, or nil.
func (r *runner) search(e example, schedules uint64, test func(Violation) bool) (*scenario.Scenario, Violation) {
	for i := range schedules {
		s := *e.Scenario
		s.Seed += i
		outcome, _ := r.run(&s, Silent)
		if at := slices.IndexFunc(outcome.Violations, test); at >= 0 {
			return &s, outcome.Violations[at]
		}
	}
	return nil, Violation{}
}

func TestFixedFaultsStayFixed(t *testing.T) {
	t.Parallel()
	for name, e := range readExamples(t, "testdata/fixed") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRunner(t)
			if s, v := r.search(e, 40, func(v Violation) bool { return v.Symptom == e.Symptom || v.Cause == nil }); s != nil {
				_, trace := r.run(s, Messages)
				t.Errorf("invariant %s: %s\nThe scenario has %v\nIts trace:\n%s", v.Symptom, v.Text, s, trace)
			}
		})
	}
}

// This test also shows that the invariants can fail.
func TestExpectedFailuresStillFail(t *testing.T) {
	t.Parallel()
	for name, e := range readExamples(t, "testdata/expected") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			same := func(v Violation) bool { return v.Symptom == e.Symptom && v.Cause != nil && v.Cause.Name == e.Cause }
			if s, _ := newRunner(t).search(e, 1000, same); s == nil {
				t.Errorf("no schedule violates invariant %s, because %s. If that is fixed, move the example to testdata/fixed, and delete the cause", e.Symptom, e.Cause)
			}
		})
	}
}

func TestEveryCauseHasAnExample(t *testing.T) {
	t.Parallel()
	shown := make(map[string]bool)
	for _, e := range readExamples(t, "testdata/expected") {
		shown[e.Cause] = true
	}
	for _, c := range Causes {
		if !shown[c.Name] {
			t.Errorf("testdata/expected has no example in which %s", c.Name)
		}
	}
}
