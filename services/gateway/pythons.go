package gateway

import (
	"context"
	"os"
	"sync"

	"github.com/mobula-dev/mobula/internal/interpreter"
)

// pythons finds out the versions of the node's interpreters. It remembers its last success, because most nodes have one
// interpreter.
type pythons struct {
	startTool interpreter.Starter

	mu   sync.Mutex // guards last
	last probed
}

type probed struct{ path, importPath, version string }

// version returns the minor version of an interpreter that finds the package mobula with an import path. An error
// completes a sentence that begins with the interpreter.
func (p *pythons) version(ctx context.Context, path, importPath string) (string, error) {
	p.mu.Lock()
	last := p.last
	p.mu.Unlock()
	if last.path == path && last.importPath == importPath {
		return last.version, nil
	}
	version, err := interpreter.Version(ctx, p.startTool, path, append(os.Environ(), "PYTHONPATH="+importPath))
	if err != nil {
		return "", err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = probed{path, importPath, version}
	return version, nil
}
