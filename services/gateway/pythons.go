package gateway

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const (
	// probeProgram prints the minor version if the interpreter has the package. It avoids the cost of importing the package.
	probeProgram = `import importlib.util, sys; importlib.util.find_spec("mobula") and print("%d.%d" % sys.version_info[:2])`
	probeTimeout = time.Minute
)

// pythons finds out the versions of the node's interpreters. It remembers its last success, because most nodes have one interpreter.
type pythons struct {
	startTool func(*exec.Cmd) (wait func() error, err error)
	dir       string

	mu   sync.Mutex // guards last
	last probed
}

type probed struct{ path, importPath, version string }

// version returns the minor version of an interpreter that finds the package mobula with an import path. An error completes a sentence
// that begins with the interpreter.
func (p *pythons) version(ctx context.Context, path, importPath string) (string, error) {
	p.mu.Lock()
	last := p.last
	p.mu.Unlock()
	if last.path == path && last.importPath == importPath {
		return last.version, nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var output strings.Builder
	cmd := exec.CommandContext(ctx, path, "-c", probeProgram)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.WaitDelay = p.dir, append(os.Environ(), "PYTHONPATH="+importPath), &output, probeTimeout
	wait, err := p.startTool(cmd)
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
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = probed{path, importPath, words[len(words)-1]}
	return p.last.version, nil
}
