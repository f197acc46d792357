package main

import (
	"strings"
	"testing"
)

func TestOnlyTheViolationOfAFailedTestCounts(t *testing.T) {
	t.Parallel()
	const (
		passes = "\x16=== RUN   TestA\n    a_test.go:1: invariant 1: expected: v1\n\x16--- PASS: TestA (0.00s)\n"
		fails  = "\x16=== CONT  TestB\n    b_test.go:1: this must happen\n\x16--- FAIL: TestB (0.00s)\n"
		found  = "\x16=== NAME  TestC/x\n    c_test.go:1: invariant 4: a value is lost: v2\n" +
			"\x16=== CONT  TestD\n\x16--- FAIL: TestC/x (0.00s)\n"
	)
	for output, want := range map[string]string{
		passes + fails:         "",
		passes + fails + found: "invariant 4: a value is lost, in TestC/x",
	} {
		if got := firstViolation(strings.NewReader(output)); got != want {
			t.Errorf("the output %q gives %q, want %q", output, got, want)
		}
	}
}
