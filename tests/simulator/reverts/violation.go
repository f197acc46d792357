package main

import (
	"bufio"
	"context"
	"io"
	"os/exec"
	"regexp"
)

var (
	violation = regexp.MustCompile(`invariant [1-9]\d*: [^:\n]*`)
	// testEvent matches the line that names the test of the following output, or that reports a failed test.
	testEvent = regexp.MustCompile(`^\x16 *(=== (?:RUN|CONT|NAME)|--- FAIL:) +(\S*)`)
)

// runUntilViolation runs the simulator's tests, and stops them as soon as one has failed with a violation. The flag
// -test.failfast would not do that, because it lets all parallel tests finish. It returns "" if there is no violation.
func runUntilViolation(ctx context.Context, simulator string, flags []string) (string, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	cmd := exec.CommandContext(ctx, simulator, append([]string{"-test.v=test2json"}, flags...)...)
	cmd.Dir = "tests/simulator"
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return "", err
	}
	found := firstViolation(out)
	stop()
	_ = cmd.Wait() // Only the output tells a violation from another failure.
	return found, nil
}

// firstViolation reads the output of -test.v=test2json until a test fails that has printed a violation. It returns the
// violation and the test's name, or "".
func firstViolation(output io.Reader) string {
	lines, test, printed := bufio.NewReader(output), "", make(map[string]string)
	for {
		line, err := lines.ReadString('\n')
		switch event := testEvent.FindStringSubmatch(line); {
		case err != nil:
			return ""
		case event == nil:
			if printed[test] == "" {
				printed[test] = violation.FindString(line)
			}
		case event[1] != "--- FAIL:":
			test = event[2]
		case printed[event[2]] != "":
			return printed[event[2]] + ", in " + event[2]
		}
	}
}
