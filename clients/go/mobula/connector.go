package mobula

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/gotest"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/registry"
	"github.com/mobula-dev/mobula/internal/wire"
)

// schemaTimeout limits how long storing the schemas delays a new session. Only tools read them.
const schemaTimeout = 500 * time.Millisecond

// connector opens the sessions of one call of Init, one at a time.
type connector struct {
	config      initConfig
	addresses   []string
	reconnects  bool
	driver      core.Driver
	printer     *printer      // writes the changes of the state; nil until the first
	released    chan struct{} // stops printer
	executable  *os.File      // the workers' program; it stays open, so that every session runs the same code
	reportRaces func()        // nil unless a node on this machine was tried
}

// start opens the first session, at the first address that answers. The caller must call release, also after an error.
func (cn *connector) start(ctx context.Context) (_ *core.Runtime, err error) {
	c := &cn.config
	if cn.addresses, err = splitAddresses(chooseAddress(ctx, c)); err != nil {
		return nil, err
	}
	if cn.reconnects = os.Getenv("MOBULA_RECONNECT") != "0"; c.reconnect != nil {
		cn.reconnects = *c.reconnect
	}
	cn.reconnects = cn.reconnects && os.Getenv(envSubmissionDir) == ""
	c.hasAddress = c.hasAddress || len(cn.addresses) > 1
	var first *core.Connection
	for at := 0; first == nil; at++ {
		if first, err = cn.open(ctx, at, nil); err != nil && (at == len(cn.addresses)-1 || ctx.Err() != nil) {
			return nil, err
		}
	}
	s, address := first.Runtime.Session, cn.addresses[first.Address]
	if unused := c.ofNode(); address != "" && len(unused) > 0 && !c.quiet {
		core.Warn(fmt.Sprintf(
			"%s is for a node that Init starts; this program uses the one at %s, "+
				"which got its settings from mobula up", strings.Join(unused, ", "), address,
		))
	}
	if address != "" && s.Remote() == nil {
		reportToSubmission(s.Job())
	}
	if address == registry.Auto { // Later, it might mean another cluster.
		cn.addresses[0] = s.Welcome().GetAddress()
	}
	if cn.reconnects && address != "" {
		cn.driver.Addresses = cn.addresses
	}
	c.namespace, c.hasAddress = s.Welcome().GetNamespace(), true
	cn.driver.Open, cn.driver.Log = cn.reopen, cn.log
	cn.driver.Start(first)
	return first.Runtime, nil
}

func (cn *connector) reopen(ctx context.Context, at int, previous []byte) (*core.Connection, error) {
	next, err := cn.open(ctx, at, previous)
	if err == nil {
		bounded, cancel := context.WithTimeout(ctx, schemaTimeout)
		defer cancel()
		next.Runtime.PutSchemas(bounded)
	}
	return next, err
}

func (cn *connector) open(ctx context.Context, at int, previous []byte) (*core.Connection, error) {
	c := cn.config
	c.address = cn.addresses[at]
	mayMove := cn.reconnects && len(cn.addresses) > 1
	if err := c.startRelay(ctx, mayMove || cn.reconnects && c.reconnect != nil); err != nil {
		return nil, err
	}
	cn.addresses[at] = c.address
	if c.relay == nil && cn.reportRaces == nil { // The reports are files on the workers' machine.
		cn.reportRaces = gotest.WatchRaces(c.workerEnv)
	}
	executable, err := cn.copyExecutable(ctx, &c)
	if err != nil {
		c.closeRelay()
		return nil, err
	}
	drain := make(chan mobulav1.Notice_Drain, mobulav1.Notice_DRAIN_DONE) // It has room for all steps.
	cfg := session.Config{Hello: hello(&c), Executable: executable}
	if cn.reconnects && c.address != "" {
		cfg.Hello.Reconnects, cfg.Hello.MayMove, cfg.Hello.Previous, cfg.Driver, cfg.Drain = true, mayMove,
			previous, &cn.driver, drain
	}
	rt, closeNode, err := connect(ctx, &c, cfg)
	if err != nil {
		_ = executable.Close() // It is closed already if the session had it.
		c.closeRelay()
		return nil, err
	}
	rt.Driver = &cn.driver
	return &core.Connection{Runtime: rt, Address: at, Drain: drain, Close: func(failure string) {
		rt.Metrics.Close()
		defer c.closeRelay()
		end, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		if err := errors.Join(rt.Session.Close(end, failure), closeNode(end),
			rt.Tracer.Load().Close(end)); err != nil && !c.quiet {
			core.Warn("end of session: " + err.Error())
		}
	}}, nil
}

// copyExecutable returns a descriptor of the workers' program for one session, or nil if there is no such program.
func (cn *connector) copyExecutable(ctx context.Context, c *initConfig) (_ *os.File, err error) {
	if cn.executable == nil {
		if cn.executable, err = c.openExecutable(ctx); cn.executable == nil {
			return nil, err
		}
	}
	if _, err := cn.executable.Seek(0, io.SeekStart); err != nil { // The copies share the offset.
		return nil, fmt.Errorf("read the workers' executable: %w", err)
	}
	return wire.Dup(cn.executable)
}

func (cn *connector) log(line string) {
	if cn.config.quiet {
		return
	}
	if cn.printer == nil { // A blocked output must not prevent a reconnection.
		cn.printer, cn.released = newPrinter(cn.config.output), make(chan struct{})
		go cn.printer.run(cn.released, nil)
	}
	cn.printer.notice(&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: []string{line}})
}

// release frees what the sessions have shared.
func (cn *connector) release() {
	_ = cn.executable.Close() // It was only read, and may be nil.
	if cn.printer != nil {
		close(cn.released)
		cn.printer.finish()
	}
	if cn.reportRaces != nil {
		cn.reportRaces()
	}
}
