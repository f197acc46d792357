// Package gateway opens sessions at a node for drivers on other machines. docs/internals/protocol/remote-drivers.md
// describes the protocol, and docs/adr the design.
//
//	driver ─ Unix socket ─ relay ═ WebSocket ═ gateway ─ Unix socket ─ node
//
// To the node, the gateway is an ordinary driver. It passes frames on, and does what needs the node's machine: it
// completes Hello, reads and writes shared memory, and unpacks snapshots. A session outlives its WebSocket by a grace
// period, within which the relay reconnects.
package gateway

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

const (
	// envGrace overrides the default of Config.Grace.
	envGrace = "MOBULA_RECONNECT_GRACE_SECONDS"
	// endedMax limits the sessions whose reason for closing is remembered.
	endedMax = 1024
)

var sessionIDPattern = regexp.MustCompile(`^[0-9A-Za-z]{16,64}$`)

const (
	defaultGrace           = 10 * time.Minute // limits.md: reconnectGrace
	defaultSessionsMax     = 128              // limits.md: remoteDrivers
	defaultBacklogBytesMax = 256 << 20        // limits.md: driverBacklogTotal
)

// Config has the settings of a gateway. The zero value of a field means its default.
type Config struct {
	// WorkDir is where the workers of a job without a working directory start. The default is a scratch directory.
	WorkDir string
	// Grace is how long a session waits for its relay to reconnect. The default is MOBULA_RECONNECT_GRACE_SECONDS, or
	// ten minutes.
	Grace time.Duration
	// SessionsMax limits the sessions, with or without a connection. Further drivers are refused. The default is 128.
	SessionsMax int
	// BacklogBytesMax limits what waits for one relay. Worker output is dropped above an eighth of it, and the session
	// closes above all of it. The default is 256 MiB, as for a local driver.
	BacklogBytesMax int
}

// Open starts a gateway. It is an httproute.Open.
func (c Config) Open(host httproute.Host) (httproute.Service, error) {
	if text := os.Getenv(envGrace); text != "" && c.Grace == 0 {
		seconds, err := strconv.ParseFloat(text, 64)
		if valid := err == nil && seconds > 0 && seconds < 1e9; !valid {
			return nil, fmt.Errorf("%s is %q, but must be a positive number of seconds", envGrace, text)
		}
		c.Grace = time.Duration(seconds * float64(time.Second))
	}
	c.Grace = cmp.Or(c.Grace, defaultGrace)
	c.SessionsMax = cmp.Or(c.SessionsMax, defaultSessionsMax)
	c.BacklogBytesMax = cmp.Or(c.BacklogBytesMax, defaultBacklogBytesMax)
	return &gateway{
		cfg:      c,
		host:     host,
		machine:  newMachine(host, c.WorkDir),
		instance: rand.Text(),
		sessions: make(map[string]*session),
	}, nil
}

// gateway admits the connections of relays, and finds their sessions.
type gateway struct {
	cfg      Config
	host     httproute.Host
	machine  *machine
	instance string
	running  sync.WaitGroup // has a goroutine for each session

	mu       sync.Mutex // guards the fields below
	sessions map[string]*session
	ended    []endedSession // oldest first
}

// endedSession is what a relay learns if it reconnects too late.
type endedSession struct{ id, reason string }

// Routes implements httproute.Service.
func (g *gateway) Routes() []httproute.Route {
	return []httproute.Route{
		{Pattern: "GET " + httproute.DriversPath + "{id}", Role: httproute.Submit, Handler: g.serve},
	}
}

// Close closes all sessions, which fails their jobs.
func (g *gateway) Close() error {
	g.mu.Lock()
	for _, s := range g.sessions {
		s.link.Close(nodeStopped())
	}
	g.mu.Unlock()
	g.running.Wait()
	return nil
}

func nodeStopped() *link.ClosedError {
	return link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, "submit the work again when the cluster is back",
		"the node of this job has stopped")
}

// request is what a relay asks for.
type request struct {
	id, tokenID string
	attempt     uint64 // counts the relay's connections
	resumes     bool   // whether the session must exist
}

// refusal is an HTTP status with a sentence for the user.
type refusal struct {
	status  int
	message string
}

func parseRequest(r *http.Request) (request, *refusal) {
	query := r.URL.Query()
	attempt, err := strconv.ParseUint(query.Get("attempt"), 10, 64)
	q := request{
		id:      r.PathValue("id"),
		tokenID: httproute.CallerOf(r.Context()).TokenID,
		attempt: attempt,
		resumes: query.Has("resume"),
	}
	switch {
	case query.Get("version") != link.Version:
		return q, &refusal{http.StatusBadRequest, fmt.Sprintf(
			"The client speaks version %.20q of the gateway's protocol, and the node %q. "+
				"Install the node's version of Mobula.", query.Get("version"), link.Version)}
	case err != nil || attempt == 0 || !sessionIDPattern.MatchString(q.id):
		return q, &refusal{
			http.StatusBadRequest,
			"The request needs an id of 16 to 64 letters and digits, and the number of its attempt.",
		}
	}
	return q, nil
}

// serve runs one connection of a relay.
func (g *gateway) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set(link.HeaderSystem, runtime.GOOS+"/"+runtime.GOARCH)
	h.Set(link.HeaderBuild, g.host.Version)
	h.Set(link.HeaderGrace, g.cfg.Grace.String())
	h.Set(link.HeaderInstance, g.instance)
	q, refused := parseRequest(r)
	if refused == nil {
		_, refused = g.find(q, false)
	}
	if refused != nil {
		http.Error(w, refused.message, refused.status)
		return
	}
	ws, err := link.Accept(w, r)
	if err != nil {
		return // Accept has answered.
	}
	defer ws.CloseNow() //nolint:errcheck // The relay reconnects if it has missed anything.
	// Until the upgrade, a lost connection cancels the context too, and must not close the session.
	if r.Context().Err() != nil {
		return
	}
	s, refused := g.find(q, true)
	if refused != nil {
		return // The relay gets the refusal at its next attempt.
	}
	defer context.AfterFunc(r.Context(), func() { s.link.Close(whyCanceled(r.Context(), q.tokenID)) })()
	s.connect(ws, q.attempt)
}

// whyCanceled explains why the port has canceled a request.
func whyCanceled(ctx context.Context, tokenID string) *link.ClosedError {
	if errors.Is(context.Cause(ctx), httproute.ErrStopping) {
		return nodeStopped()
	}
	return link.Closed(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, "start the program again with a valid token",
		"the token %s has expired or was revoked", tokenID)
}

// find returns the session that a request may use. If the request asks for a new session, find starts one only if start
// is set.
func (g *gateway) find(q request, start bool) (*session, *refusal) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sessions[q.id]
	ended := slices.IndexFunc(g.ended, func(e endedSession) bool { return e.id == q.id })
	switch {
	case s != nil && s.tokenID != q.tokenID:
		return nil, &refusal{http.StatusForbidden, "Forbidden: the session was opened with another token."}
	case s != nil:
		return s, nil
	case ended >= 0:
		return nil, &refusal{http.StatusGone, g.ended[ended].reason}
	case q.resumes:
		return nil, &refusal{http.StatusGone, "the gateway does not know this session"}
	case len(g.sessions) >= g.cfg.SessionsMax:
		return nil, &refusal{
			http.StatusTooManyRequests, fmt.Sprintf(
				"The node has %d remote drivers, which is its limit. Try again when one has finished.", len(g.sessions),
			),
		}
	case start:
		s = newSession(g.cfg, g.machine, q.tokenID, g.host.Logger.With("driver", q.id, "token", q.tokenID))
		g.sessions[q.id] = s
		g.running.Go(func() { g.forget(q.id, s.wait()) })
	}
	return s, nil
}

func (g *gateway) forget(id string, reason *link.ClosedError) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.sessions, id)
	g.ended = append(g.ended[max(0, len(g.ended)+1-endedMax):], endedSession{id, fmt.Sprintf("%.500s", reason.Message)})
}
