// Package interpreter finds the Python with which this machine runs the workers of a job.
//
// Functions are sent as bytecode, so a worker needs the same minor version as its driver.
package interpreter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	// probeProgram prints the minor version if the interpreter has the package. It avoids the cost of importing the
	// package. It also looks for a dependency, because PYTHONPATH can show the package's source to an interpreter in
	// which it is not installed.
	probeProgram = `import sys; "" in sys.path and sys.path.remove(""); from importlib.util import find_spec
find_spec("mobula") and find_spec("cloudpickle") and print("%d.%d" % sys.version_info[:2])`
	probeTimeout = time.Minute
)

// Starter starts a child process of the node. The caller must call wait once.
type Starter func(*exec.Cmd) (wait func() error, err error)

// Minor returns "3.12" for "3.12.1".
func Minor(version string) string {
	parts := strings.Split(version, ".")
	return strings.Join(parts[:min(2, len(parts))], ".")
}

// Own returns this machine's interpreters for a minor version, the preferred one first. If MOBULA_PYTHON is set, it
// names the only one.
func Own(minor string) []string {
	names := []string{"python3", "python", "python" + minor}
	binary, _ := os.Executable()                                       // If the path is unknown, only PATH is searched.
	if prefix, _, ok := strings.CutLast(binary, "/lib/python3."); ok { // The program is part of an installed wheel.
		names = append(names, prefix+"/bin/python3")
	}
	if chosen := os.Getenv("MOBULA_PYTHON"); chosen != "" {
		names = []string{chosen}
	}
	var paths []string
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	if len(paths) == 0 {
		return names[:1] // Version reports the error.
	}
	return paths
}

// Version returns the minor version of an interpreter that has the package mobula. env is its whole environment. An
// error completes a sentence that begins with the interpreter.
func Version(ctx context.Context, start Starter, path string, env []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var output strings.Builder
	cmd := exec.CommandContext(ctx, path, "-c", probeProgram)
	cmd.Env, cmd.Stdout, cmd.WaitDelay = env, &output, probeTimeout
	wait, err := start(cmd)
	if err == nil {
		err = wait()
	}
	if err != nil {
		return "", fmt.Errorf("cannot be run (%w)", err)
	}
	words := strings.Fields(output.String()) // A sitecustomize module may have printed before the program.
	if len(words) == 0 {
		return "", errors.New("lacks the package")
	}
	return words[len(words)-1], nil
}
