package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

const (
	// findingPrefix starts the lines in which mobula._gpu_check reports its findings.
	findingPrefix = "mobula-finding:"
	// lastGPUCheck is the check without which the findings are incomplete.
	lastGPUCheck = "all-reduce"
	// gpuSteps counts connecting, starting the actors, the all-reduce and disconnecting.
	gpuSteps = 4
)

// GPUCheck starts an actor on each free GPU of a cluster, compares their devices, and runs an all-reduce. A Python
// driver does that work.
type GPUCheck struct {
	// Python is the driver's interpreter. Empty means python3.
	Python string
	// Address names the cluster. If it is empty, the driver chooses a node as any Python program does.
	Address string
	// Timeout limits each step. The driver is killed when the time of all steps is over, and its actors stop with it.
	Timeout time.Duration
}

// Run returns the findings. Unless all checks have run, one of the findings is an error.
func (c GPUCheck) Run(ctx context.Context) []Finding {
	ctx, cancel := context.WithTimeout(ctx, gpuSteps*c.Timeout)
	defer cancel()
	python := cmp.Or(c.Python, "python3")
	cmd := exec.CommandContext(ctx, python, "-P", "-m", "mobula._gpu_check", fmt.Sprint(c.Timeout.Seconds()), c.Address)
	cmd.WaitDelay = time.Second
	if binary, err := os.Executable(); err == nil && os.Getenv("MOBULA_BINARY") == "" {
		cmd.Env = append(os.Environ(), "MOBULA_BINARY="+binary)
	}
	out, err := cmd.Output()
	findings := parseFindings(string(out))
	if !Passed(findings, false) || len(findings) > 0 && findings[len(findings)-1].Check == lastGPUCheck {
		return findings
	}
	if ctx.Err() != nil {
		detail := fmt.Sprintf("The check was interrupted, or did not finish within %v.", gpuSteps*c.Timeout)
		return append(findings, Finding{
			"cluster", Error, detail, "See whether `mobula status` answers, or raise --timeout.",
		})
	}
	reason := "it printed no result"
	if failed, hasRun := errors.AsType[*exec.ExitError](err); hasRun {
		reason = cmp.Or(lastLine(failed.Stderr), err.Error())
	} else if err != nil {
		reason = err.Error()
	}
	detail := fmt.Sprintf("%s could not run the check: %.300s", python, reason)
	return append(findings, Finding{
		"python", Error, detail, "Set MOBULA_PYTHON to a Python that has this version of the mobula package.",
	})
}

// parseFindings ignores the lines that are not findings, which libraries may have printed.
func parseFindings(output string) (findings []Finding) {
	for line := range strings.Lines(output) {
		var f Finding
		if text, ok := strings.CutPrefix(line, findingPrefix); ok && json.Unmarshal([]byte(text), &f) == nil {
			findings = append(findings, f)
		}
	}
	return findings
}
