package workerpool

import (
	"context"
	"fmt"
	"os"

	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/internal/workdir"
)

// localize replaces the interpreter and the directory of a spec if this machine lacks them. Unless it fails, the caller
// must call release when the process has exited or has not started.
func (p *Pool) localize(ctx context.Context, spec *Spec) (release func(), err error) {
	if spec.Python != nil {
		path, err := spec.Python.Choose(ctx, p.StartTool, func() []string {
			return environment(os.Environ(), p.cfg.InheritEnv, *spec, "")
		})
		if err != nil {
			return nil, err
		}
		spec.useInterpreter(path)
	}
	if spec.Scratch == nil || !spec.Scratch.Used() && workdir.Usable(spec.Dir) {
		return func() {}, nil
	}
	if err := spec.Scratch.Acquire(); err != nil {
		return nil, fmt.Errorf("create the job's scratch directory: %w", err)
	}
	spec.Dir = spec.Scratch.Path
	return spec.Scratch.Release, nil
}

// localizeAsBefore repeats the decisions of localize for the job's earlier workers. It does not block.
func (s *Spec) localizeAsBefore() {
	if s.Python != nil {
		s.useInterpreter(s.Python.Last())
	}
	if s.Scratch != nil && s.Scratch.Used() {
		s.Dir = s.Scratch.Path
	}
}

func (s *Spec) useInterpreter(path string) {
	if path == s.Path {
		return
	}
	env := make(map[string]string, len(s.Env))
	for name, value := range s.Env {
		if !interpreter.OfDriver(name) {
			env[name] = value
		}
	}
	s.Path, s.Args, s.Env = path, append([]string{path}, s.Args[1:]...), env
}
