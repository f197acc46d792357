// Package relay connects a driver to the gateway of a cluster on other machines. It runs on the driver's machine, as
// "mobula relay".
//
// To the driver, the relay looks like a node: it has a directory with a socket and a token. It passes the driver's
// session on, uploads the snapshots that the driver takes in that directory, carries large values, and reconnects. So
// the clients of all three languages need no code for HTTP, TLS or tokens. docs/internals/protocol/remote-drivers.md
// describes both sides.
package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

const (
	// warnAfter is how long the connection may be down before the user is told.
	warnAfter = 5 * time.Second
	// failoverGrace replaces the gateway's grace period and the time limits of connecting, if Config.Failover is set.
	failoverGrace = 3 * time.Second // limits.md: failoverGrace
	// lingerTimeout is how long the relay tries to deliver the last frames of a driver that has left.
	lingerTimeout = 30 * time.Second
)

// Config says which gateway a relay connects to.
type Config struct {
	// Address begins with mobula://, mobulas:// or ray://.
	Address string
	// Token is sent as a bearer token, unless it is empty.
	Token string
	// CAFile is a PEM file with the certificates to trust. If it is empty, those of the system are trusted.
	CAFile string
	// Proxy is as in http.Transport. If it is nil, no proxy is used.
	Proxy func(*http.Request) (*url.URL, error)
	// TempDir is where the relay creates its directory. The default is the system's temporary directory.
	TempDir string
	// Failover says that the driver prefers a new session to a wait. The relay then gives its session up as soon as the
	// port refuses a connection, or after failoverGrace.
	Failover bool
}

// Info is what a client needs to know before it sends Hello.
type Info struct {
	// Dir is the relay's directory.
	Dir string `json:"dir"`
	// URL is the base of the port that the relay has reached.
	URL string `json:"url"`
	// OS, Arch and Version describe the node. OS and Arch are values of GOOS and GOARCH.
	OS      string `json:"os"`
	Arch    string `json:"arch"`
	Version string `json:"version"`
}

// Relay serves one session.
type Relay struct {
	info      Info
	dir       *directory
	dialer    *dialer
	link      *link.Link
	driver    *driver
	values    *values
	snapshots *snapshots
	running   sync.WaitGroup
}

// Open connects to a gateway, and creates the relay's directory. The caller must then call Serve.
func Open(ctx context.Context, cfg Config) (*Relay, error) {
	d, err := newDialer(cfg)
	if err != nil {
		return nil, err
	}
	dir, err := createDirectory(ctx, cfg.TempDir)
	if err != nil {
		return nil, fmt.Errorf("create the relay's directory: %w", err)
	}
	ws, err := d.open(ctx)
	if err != nil {
		return nil, errors.Join(err, dir.remove())
	}
	r := &Relay{
		dir:    dir,
		dialer: d,
		link:   link.New(),
		info:   Info{Dir: dir.path, URL: d.url.String(), Version: d.greeting.Get(link.HeaderBuild)},
	}
	r.info.OS, r.info.Arch, _ = strings.Cut(d.greeting.Get(link.HeaderSystem), "/")
	r.snapshots = newSnapshots(r.link, dir.path)
	r.driver = &driver{link: r.link, dir: dir, snapshots: r.snapshots}
	r.values = newValues(r.link, r.snapshots, r.driver.warn)
	r.running.Go(func() { r.stayConnected(ws) })
	return r, nil
}

// Info describes the relay and its node.
func (r *Relay) Info() Info { return r.info }

// Serve waits for a driver, and serves it until its session has closed. The caller cancels ctx when the driver's
// program is gone. The driver learns why a session has failed, so Serve returns only errors of its own clean-up.
func (r *Relay) Serve(ctx context.Context) error {
	work, stopWork := context.WithCancelCause(ctx)
	defer stopWork(nil)
	defer context.AfterFunc(r.link.Context(), func() { stopWork(r.link.Reason()) })()
	r.running.Go(func() { r.values.serve(work, r.dir.values) })
	r.driver.serve(ctx, work)
	r.link.SendNow(link.KindEnd, nil)
	select {
	case <-r.link.Context().Done():
	case <-time.After(lingerTimeout):
		r.link.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED, "", "the driver has exited"))
	}
	err := r.dir.remove()
	r.running.Wait()
	return err
}

// outage is the time since the gateway was last heard.
type outage struct {
	since  time.Time
	cause  error
	pause  *backoff.Backoff
	warned bool
}

// stayConnected runs the link on one connection after another, until the link closes. A connection on which the gateway
// has said nothing does not end an outage, so a proxy that accepts WebSockets and drops them cannot keep the relay
// trying forever.
func (r *Relay) stayConnected(ws link.Socket) {
	var o *outage
	for ; ws != nil; ws = r.reconnect(o) {
		err := r.link.Run(context.Background(), ws, receiver{r})
		if o == nil || r.link.Resumed() {
			o = &outage{since: time.Now(), cause: err, pause: backoff.New(retryFirst, retryMax)}
		}
	}
}

// reconnect returns a new connection, or nil if the link has closed.
func (r *Relay) reconnect(o *outage) link.Socket {
	ctx, grace := r.link.Context(), r.dialer.grace()
	for o.pause.Wait(ctx) {
		ws, err := r.dialer.dial(ctx)
		closed, final := errors.AsType[*link.ClosedError](err)
		switch down := time.Since(o.since); {
		case final:
			r.link.Close(closed)
		case r.dialer.failover && (errors.Is(err, syscall.ECONNREFUSED) || down > failoverGrace):
			r.link.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, "",
				"the connection to %s is down, so this job is lost: %v", r.info.URL, cmp.Or(err, o.cause)))
		case down > grace:
			r.link.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
				"start the program again, or submit it as a job, which needs no connection",
				"the connection to %s was down for more than %v, so this job is lost: %v", r.info.URL, grace,
				cmp.Or(err, o.cause)))
		case err == nil && o.warned:
			r.driver.warn("the connection to %s is back after %v", r.info.URL, down.Round(time.Second))
		case err != nil && down > warnAfter && !o.warned:
			o.warned = true
			r.driver.warn("the connection to %s is down (%v); the job continues if it is back within %v",
				r.info.URL, err, grace)
		}
		if err == nil {
			return ws // If the link has closed, Run tells the gateway.
		}
	}
	return nil
}

// receiver routes the gateway's frames. It implements link.Receiver.
type receiver struct{ *Relay }

// Frame implements link.Receiver.
func (r receiver) Frame(kind mobulav1.FrameKind, payload []byte) error {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_GRANT:
		return r.values.onGrant(payload)
	case link.KindData:
		return r.values.onData(payload)
	case link.KindSnapshot:
		return r.snapshots.onAnswer(payload)
	case link.KindEnd:
		r.link.Close(link.Finished())
		return nil
	default:
		return r.driver.deliver(kind, payload)
	}
}

// Flush implements link.Receiver.
func (r receiver) Flush() { r.driver.flush() }
