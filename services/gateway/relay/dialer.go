package relay

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/coder/websocket"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

const (
	// firstTimeout and firstAttempts limit the first connection. attemptTimeout limits any one attempt.
	firstTimeout, firstAttempts, attemptTimeout = 30 * time.Second, 8, 15 * time.Second
	// retryFirst and retryMax bound the pause between two attempts.
	retryFirst, retryMax = 20 * time.Millisecond, time.Second

	unreachableHint = "check the address, and that the head runs with --dashboard-host 0.0.0.0 or that its port " +
		"is forwarded"
	plainHint = "start the head with --dashboard-tls-cert and --dashboard-tls-key, " +
		"or use mobula:// in a private network"
	lostHint  = "submit the work again"
	tokenHint = "set RAY_AUTH_TOKEN to the cluster's token, or to a token with the role submit"
)

// dialer opens the connections of one session.
type dialer struct {
	url       *url.URL // the base of the HTTP port
	token     string
	transport *http.Transport
	id        string
	attempts  uint64
	failover  bool
	greeting  http.Header // the gateway's first answer; nil before
}

func newDialer(cfg Config) (*dialer, error) {
	base, err := parseAddress(cfg.Address)
	if err != nil {
		return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			"write mobula://HOST[:PORT], mobulas://HOST[:PORT] or ray://HOST[:PORT]", "%v", err)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if cfg.CAFile != "" {
		text, err := os.ReadFile(cfg.CAFile)
		if config.RootCAs = x509.NewCertPool(); err == nil && !config.RootCAs.AppendCertsFromPEM(text) {
			err = fmt.Errorf("%s has no certificate in PEM", cfg.CAFile)
		}
		if err != nil {
			return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "check "+envCAFile,
				"read the certificates to trust: %v", err)
		}
	}
	transport := &http.Transport{Proxy: cfg.Proxy, TLSClientConfig: config, DisableKeepAlives: true}
	return &dialer{url: base, token: cfg.Token, transport: transport, id: rand.Text(), failover: cfg.Failover}, nil
}

// parseAddress returns the URL of the port that an address names.
func parseAddress(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if err == nil && (u.User != nil || u.RawQuery != "") {
		// The address may contain a secret.
		return nil, errors.New("the address of a cluster has no user, password or query")
	}
	if err != nil || u.Hostname() == "" {
		return nil, fmt.Errorf("%.200q is not the address of a cluster", address)
	}
	scheme, known := map[string]struct{ name, port string }{
		"mobula": {"http", "8265"}, "mobulas": {"https", "8265"}, "ray": {"http", "10001"},
	}[u.Scheme]
	port := cmp.Or(u.Port(), scheme.port)
	if number, err := strconv.ParseUint(port, 10, 16); !known || err != nil || number == 0 {
		return nil, fmt.Errorf("%.200q is not the address of a cluster", address)
	}
	return &url.URL{
		Scheme: scheme.name, Host: net.JoinHostPort(u.Hostname(), port), Path: strings.TrimRight(u.Path, "/"),
	}, nil
}

// open opens the session's first connection. It gives up at once on failures that a mistake in the address explains.
func (d *dialer) open(ctx context.Context) (link.Socket, error) {
	ctx, cancel := context.WithTimeout(ctx, d.limit(firstTimeout))
	defer cancel()
	for pause := backoff.New(retryFirst, retryMax); ; {
		ws, err := d.dial(ctx)
		if _, final := errors.AsType[*link.ClosedError](err); final || err == nil {
			return ws, err
		}
		if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
			return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
				"name the certificate of its authority in "+envCAFile, "cannot trust %s: %v", d.url, err)
		}
		if errors.Is(err, http.ErrSchemeMismatch) {
			return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, plainHint,
				"%s does not serve HTTPS", d.url)
		}
		_, unknownHost := errors.AsType[*net.DNSError](err)
		if unknownHost || errors.Is(err, syscall.ECONNREFUSED) || d.attempts == firstAttempts || !pause.Wait(ctx) {
			return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, unreachableHint,
				"cannot connect to the cluster at %s: %v", d.url, err)
		}
	}
}

// limit returns the time limit that applies instead of the usual one.
func (d *dialer) limit(usual time.Duration) time.Duration {
	if d.failover {
		return failoverGrace
	}
	return usual
}

// grace returns how long the gateway waits for a new connection.
func (d *dialer) grace() time.Duration {
	grace, _ := time.ParseDuration(d.greeting.Get(link.HeaderGrace)) // Without it, there is no grace.
	return grace
}

// dial makes one attempt. A *link.ClosedError means that another attempt is useless.
func (d *dialer) dial(ctx context.Context) (link.Socket, error) {
	ctx, cancel := context.WithTimeout(ctx, d.limit(attemptTimeout))
	defer cancel()
	d.attempts++
	query := url.Values{"version": {link.Version}, "attempt": {strconv.FormatUint(d.attempts, 10)}}
	if d.greeting != nil {
		query.Set("resume", "1")
	}
	upgrade := &batchingTransport{next: d.transport}
	options := &websocket.DialOptions{HTTPHeader: http.Header{}, HTTPClient: &http.Client{
		Transport: upgrade, CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse
		},
	}}
	if d.token != "" {
		options.HTTPHeader.Set("Authorization", "Bearer "+d.token)
	}
	//nolint:bodyclose // Dial closes it.
	ws, answer, err := websocket.Dial(ctx, d.url.String()+httproute.DriversPath+d.id+"?"+query.Encode(), options)
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return nil, failure.Err
	}
	switch {
	case err != nil && answer != nil:
		return nil, d.refusal(answer)
	case err != nil:
		return nil, err
	case d.greeting == nil:
		d.greeting = answer.Header
	}
	return &batchedSocket{Conn: ws, batch: upgrade.batch}, nil
}

// refusal explains an answer that is not an upgrade.
func (d *dialer) refusal(answer *http.Response) error {
	body, _ := io.ReadAll(answer.Body) // Dial has read it into memory.
	text, status, resuming := fmt.Sprintf("%.500s", strings.TrimSpace(string(body))),
		answer.StatusCode, d.greeting != nil
	instance := answer.Header.Get(link.HeaderInstance)
	switch {
	case status == http.StatusGone && resuming && instance != d.greeting.Get(link.HeaderInstance):
		return link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, lostHint,
			"the node at %s has restarted, so this job is lost", d.url)
	case status == http.StatusGone:
		return link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, lostHint, "%s", text)
	case (status == http.StatusUnauthorized || status == http.StatusForbidden) && resuming:
		return link.Closed(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED,
			"start the program again with a valid token",
			"%s no longer accepts the token, which also happens if the node has restarted: %s", d.url, text)
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return link.Closed(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, tokenHint,
			"%s has refused the driver: %s", d.url, text)
	case resuming || status >= http.StatusInternalServerError:
		// A proxy answers like that while it cannot reach the node.
		return fmt.Errorf("the answer has the status %d: %s", status, text)
	case instance != "":
		return link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "%s has refused the driver: %s", d.url, text)
	default:
		return link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
			"name the dashboard's port of a head, use mobulas:// if it serves HTTPS, and let proxies pass WebSockets",
			"%s does not accept remote drivers: its answer has the status %d: %.200s", d.url, status, text)
	}
}
