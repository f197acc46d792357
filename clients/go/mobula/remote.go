package mobula

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/executable"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/wire"
)

// WithWorkerExecutable makes the job's workers run the executable at path, which must be a build of this program for
// the nodes' system.
//
// By default, workers run the driver's own executable. If a remote driver has another GOOS or GOARCH than its node,
// Init builds the program for the node, without cgo. Use this option if the driver's machine lacks the source or the go
// command, or if the program needs cgo.
func WithWorkerExecutable(path string) InitOption {
	return func(c *initConfig) { c.workerExecutable = path }
}

// openExecutable opens the executable of the job's workers. It returns nil if a remote driver has no functions, and so
// needs no workers of its own.
func (c *initConfig) openExecutable(ctx context.Context) (*os.File, error) {
	if c.relay == nil && c.workerExecutable == "" {
		f, err := os.Open(platform.Executable())
		if err != nil {
			return nil, fmt.Errorf("open this program's executable: %w", err)
		}
		return f, nil
	}
	if c.workerExecutable == "" && len(core.Infos()) == 0 {
		return nil, nil //nolint:nilnil // A session may have no executable.
	}
	system := executable.System{OS: runtime.GOOS, Arch: runtime.GOARCH}
	var dir string
	if c.relay != nil {
		system, dir = executable.System{OS: c.relay.OS, Arch: c.relay.Arch}, c.relay.Dir
	}
	path, err := executable.Provide(ctx, executable.Config{System: system,
		Given: c.workerExecutable,
		Dir:   dir,
		Building: func(source string) {
			if !c.quiet {
				// As with worker output, a failure is ignored.
				_, _ = fmt.Fprintf(c.output, "mobula: building %s for the cluster's workers, which run on %v\n",
					source, system)
			}
		}})
	switch {
	case err == nil:
		return os.Open(path)
	case ctx.Err() != nil:
		return nil, fmt.Errorf("build the workers' executable: %w", err)
	}
	return nil, &Error{
		Kind: WorkerStart, Message: fmt.Sprintf("the job's workers need a build of this program for %v: %v", system,
			err), Execution: NotExecuted, cause: err,
		Hint: fmt.Sprintf("run \"GOOS=%s GOARCH=%s go build\", and give the result to mobula.WithWorkerExecutable",
			system.OS, system.Arch),
	}
}

// dialRelay opens the session of a remote driver. Only ctx limits the handshake, because the relay first uploads the
// job's files.
func dialRelay(ctx context.Context, c *initConfig, cfg session.Config) (_ *session.Session, err error) {
	cfg.Remote = &session.RemoteConfig{Address: c.address, Dir: c.relay.Dir}
	if cfg.Hello.Secret, err = readSecret(c.relay.Dir); err != nil {
		return nil, fmt.Errorf("connect to the relay: %w", err)
	}
	if err := c.sendWorkingDir(cfg.Hello, c.relay.Dir); err != nil {
		return nil, err
	}
	conn, err := wire.Dial(ctx, filepath.Join(c.relay.Dir, "node.sock"))
	if err != nil {
		return nil, fmt.Errorf("connect to the relay: %w", err)
	}
	return session.Open(ctx, conn, cfg) // It closes the connection if it fails.
}
