//go:build !mobula_thin

package mobula

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/takeover"
)

// embed starts a node of this program's own executable, and opens a session on the descriptor between the two.
func embed(
	ctx context.Context, c *initConfig, cfg session.Config,
) (*session.Session, func(context.Context) error, error) {
	node, err := agent.Spawn(ctx, agent.Config{
		CPUs:        c.cpus,
		GPUs:        c.gpus,
		Memory:      c.memory,
		Resources:   c.resources,
		StoreBytes:  c.storeBytes,
		SpillDir:    c.spillDir,
		SpillBytes:  c.spillBytes,
		Build:       Version(),
		FinalOutput: !c.quiet && c.output == io.Writer(os.Stderr),
		Dashboard:   c.dashboard,
	}, false)
	if err != nil {
		return nil, nil, err
	}
	cfg.Hello.OwnsNode = true
	var s *session.Session
	if err = c.sendWorkingDir(cfg.Hello, node.Dir()); err == nil {
		s, err = sessionOn(ctx, node.Conn(), cfg)
	}
	if err != nil {
		end, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		return nil, nil, errors.Join(err, node.Close(end))
	}
	if c.announce != nil && !c.quiet {
		// As with worker output, a failed write does not fail the program.
		_, _ = io.WriteString(c.output, c.announce(node.Dir()))
	}
	return s, node.Close, nil
}

// runNode is the embedded node: it serves its driver and ends with it.
func runNode(child *takeover.Child) error { return agent.ServeEmbedded(child, agent.Config{}) }
