package scenario

import (
	"reflect"
	"slices"
	"testing"
)

func TestASeedGivesOneScenario(t *testing.T) {
	t.Parallel()
	seen := make(map[string]bool)
	for seed := range uint64(500) {
		s := Generate(seed)
		if !reflect.DeepEqual(s, Generate(seed)) || seen[s.String()] {
			t.Fatalf("seed %d gives different scenarios, or that of another seed:\n%v", seed, s)
		}
		seen[s.String()] = true
	}
}

// A script of a serial actor that waited for a ref could deadlock, which the simulator would report as a hang.
func TestSerialActorsAndConstructorsNeverWait(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2000) {
		s, serial := Generate(seed), make(map[Var]bool)
		for o := range s.Ops() {
			serial[o.ID] = o.Kind == Actor && !o.Concurrent
		}
		for o := range s.Ops() {
			waits := o.Backpressure || slices.ContainsFunc(o.Body, func(inner Op) bool { return inner.Kind == Get })
			if waits && (o.Kind == Actor || o.Kind == Call && serial[o.Target]) {
				t.Fatalf("seed %d: %v waits:\n%v", seed, o, s)
			}
		}
	}
}

func TestShrinkKeepsOnlyWhatTheFailureNeeds(t *testing.T) {
	t.Parallel()
	// The failure needs a kill of a node, and a call in a driver's script.
	fails := func(s *Scenario) bool {
		return slices.ContainsFunc(s.Faults, func(f Fault) bool { return f.Kind == KillNode && f.Trigger == 1 }) &&
			len(s.Jobs) > 0 && slices.ContainsFunc(s.Jobs[0].Script, func(o Op) bool {
			return o.Kind == Call && o.Target == 1
		})
	}
	shrunk := 0
	for seed := range uint64(1000) {
		s := Generate(seed)
		if !fails(s) {
			continue
		}
		shrunk++
		small := Shrink(s, 10_000, fails)
		if ops := slices.Collect(small.Ops()); !fails(small) || len(ops) != 2 || len(small.Faults) != 1 ||
			len(small.Jobs) != 1 {
			t.Errorf("seed %d has shrunk to\n%v", seed, small)
		}
		if !reflect.DeepEqual(s, Generate(seed)) {
			t.Errorf("seed %d: Shrink has changed its argument", seed)
		}
	}
	if shrunk == 0 {
		t.Error("no scenario has failed")
	}
}
