package rayapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/redact"
)

// deployer gives configuration files to Serve's controller, one at a time. Importing the applications of a file can
// take minutes, so that happens after the request has been answered. A later file or a shutdown interrupts it.
// Each file gets its own process, so that an import that hangs can be stopped.
type deployer struct {
	python pythonLauncher
	log    *slog.Logger

	root     context.Context //nolint:containedctx // It is the component's root context, which stops the programs.
	stop     context.CancelFunc
	programs sync.WaitGroup // the goroutines that own a program
	turn     chan struct{}  // is held by the request that changes Serve
	valid    []byte         // the latest file that has passed its check; guarded by turn

	mu     sync.Mutex // guards the fields below
	last   *change    // the latest deployment or shutdown; nil before the first
	status *fileStatus
}

// change is a running program that changes Serve.
type change struct {
	interrupt context.CancelFunc
	done      chan struct{}
}

// fileStatus is the status of a file that the controller does not have, because it is being imported or was refused. It
// does not change.
type fileStatus struct {
	config   []byte // JSON with sorted keys
	received time.Time
	failure  string
}

func newDeployer(python pythonLauncher, log *slog.Logger) *deployer {
	d := &deployer{python: python, log: log, turn: make(chan struct{}, 1)}
	d.root, d.stop = context.WithCancel(context.Background())
	return d
}

func (d *deployer) close() {
	d.stop()
	d.programs.Wait()
}

// unsubmitted returns the status of the latest file, or nil if the controller has that file.
func (d *deployer) unsubmitted() *fileStatus {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.status
}

func takeTurn(ctx context.Context, turn chan struct{}) (release func(), _ error) {
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// deploy returns when a file has been checked. A file that is not valid changes nothing.
//
// KubeRay waits only two seconds for the answer, and Python may need longer to start. So the deployment goes on if ctx
// is canceled during the check, and a repeated request does not wait for another check.
func (d *deployer) deploy(ctx context.Context, config Row) error {
	status := &fileStatus{received: time.Now()}
	status.config, _ = json.Marshal(config) // It was just parsed.
	release, err := takeTurn(ctx, d.turn)
	if err != nil {
		return err
	}
	outcome := make(chan error, 1)
	d.programs.Go(func() {
		defer release()
		outcome <- d.begin(status)
	})
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// begin starts to import a file, once the file is known to be valid. The caller holds the turn.
func (d *deployer) begin(status *fileStatus) error {
	if before := d.unsubmitted(); before != nil && before.failure == "" && bytes.Equal(before.config, status.config) {
		return nil
	}
	p, err := d.python.start(d.root, "deploy")
	if err != nil {
		return err
	}
	check := sync.OnceValue(func() error {
		ctx, cancel := context.WithTimeout(d.root, serveTimeout)
		defer cancel()
		return p.ask(ctx, bytes.Clone(status.config), nil)
	})
	if !bytes.Equal(d.valid, status.config) && check() != nil {
		p.finish()
		return check()
	}
	d.valid = status.config
	previous, own := d.replace(status, p.cancel)
	d.programs.Go(func() {
		defer close(own.done)
		defer p.finish()
		err := check()
		previous.wait()
		if err == nil {
			err = p.ask(d.root, nil, nil)
		}
		d.settle(status, err)
	})
	return nil
}

// replace makes a change the latest, and interrupts the change before it.
func (d *deployer) replace(status *fileStatus, interrupt context.CancelFunc) (previous, own *change) {
	own = &change{interrupt: interrupt, done: make(chan struct{})}
	d.mu.Lock()
	previous, d.last = d.last, own
	importing := d.status != nil && d.status.failure == ""
	d.status = status
	d.mu.Unlock()
	if importing { // Any other program is shutting Serve down or is about to exit.
		previous.interrupt()
	}
	return previous, own
}

func (c *change) wait() {
	if c != nil {
		<-c.done
	}
}

// settle records the outcome of a file, unless a later change has replaced it.
func (d *deployer) settle(status *fileStatus, err error) {
	var outcome *fileStatus
	if err != nil {
		outcome = &fileStatus{config: status.config, received: status.received, failure: err.Error()}
	}
	d.mu.Lock()
	latest := d.status == status
	if latest {
		d.status = outcome
	}
	d.mu.Unlock()
	if latest && err != nil && d.root.Err() == nil {
		d.log.Warn("a Serve configuration was not deployed", "error", redact.URLs(err.Error()))
	}
}

// shutDown withdraws the latest file, and shuts Serve down if it runs. If ctx is canceled first, the shutdown goes on.
func (d *deployer) shutDown(ctx context.Context, runs func(context.Context) (bool, error)) error {
	release, err := takeTurn(ctx, d.turn)
	if err != nil {
		return err
	}
	previous, own := d.replace(nil, nil)
	release()
	outcome := make(chan error, 1)
	d.programs.Go(func() {
		defer close(own.done)
		previous.wait()
		outcome <- d.runShutdown(runs)
	})
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// shutdownTimeout limits how long a shutdown keeps later files waiting.
const shutdownTimeout = 10 * time.Minute

func (d *deployer) runShutdown(runs func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(d.root, shutdownTimeout)
	defer cancel()
	if running, err := runs(ctx); !running {
		return err
	}
	p, err := d.python.start(ctx, "shutdown")
	if err != nil {
		return err
	}
	defer p.finish()
	return p.ask(ctx, nil, nil)
}

// addTo adds the file's applications to the state of Serve, as deploying or failed. While the file is imported, the
// applications that it does not change keep their status. After a failure, only those keep it that were deployed in
// another way since.
func (s *fileStatus) addTo(details Row) {
	var file struct {
		Applications []Row `json:"applications"`
		Capacity     any   `json:"target_capacity"`
	}
	_ = json.Unmarshal(s.config, &file) // Python has checked it.
	applications, received := cell[Row](details, "applications"), float64(s.received.UnixMicro())/1e6
	for _, entry := range file.Applications {
		name := cmp.Or(cell[string](entry, "name"), "default")
		app := cell[Row](applications, name)
		if app == nil {
			app = Row{
				"name":                    name,
				"route_prefix":            "/",
				"docs_path":               nil,
				"deployments":             Row{},
				"external_scaler_enabled": false,
			}
			if prefix, given := entry["route_prefix"]; given {
				app["route_prefix"] = prefix
			}
			applications[name] = app
		}
		unchanged := reflect.DeepEqual(app["deployed_app_config"], entry) &&
			reflect.DeepEqual(details["target_capacity"], file.Capacity)
		if s.failure == "" && unchanged || s.failure != "" && cell[float64](app, "last_deployed_time_s") > received {
			continue
		}
		app["status"], app["message"], app["last_deployed_time_s"] = "DEPLOYING", "", received
		app["deployed_app_config"], app["source"] = entry, "declarative"
		if s.failure != "" {
			app["status"], app["message"] = "DEPLOY_FAILED", s.failure
		}
	}
}
