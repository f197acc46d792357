// Package client calls the Jobs API of a node. The mobula command uses it.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// callTimeout limits a request, and uploadTimeout an upload.
	callTimeout, uploadTimeout = 2 * time.Minute, 10 * time.Minute
	// outageMax is how long Follow keeps trying while the server cannot be reached.
	outageMax = time.Minute
	// errorBytesMax is how much of a refusal is shown.
	errorBytesMax = 4 << 10
)

// Config says how to reach a Jobs API.
type Config struct {
	// Access has the address and the token. The token may be empty.
	Access httproute.Access
	// Headers are added to each request.
	Headers map[string]string
	// Authorities is a PEM file with the certificates to trust instead of those of Access. SkipVerify trusts any
	// certificate.
	Authorities string
	SkipVerify  bool
}

// Client calls one Jobs API.
type Client struct {
	url     string
	headers http.Header
	http    *http.Client
}

// StatusError is a refusal by the server.
type StatusError struct {
	// Status is the HTTP status, and Text the body.
	Status int
	Text   string
}

// Error returns the server's words.
func (e *StatusError) Error() string { return fmt.Sprintf("%s (status %d)", e.Text, e.Status) }

// New returns a client. It sends no request.
func New(cfg Config) (_ *Client, err error) {
	c := &Client{url: cfg.Access.URL, headers: make(http.Header)}
	if cfg.Access.Token != "" {
		c.headers.Set("Authorization", "Bearer "+cfg.Access.Token)
	}
	for name, value := range cfg.Headers {
		c.headers.Set(name, value)
	}
	c.http, err = httpClient(cfg)
	return c, err
}

func httpClient(cfg Config) (*http.Client, error) {
	if cfg.Access.Certificate != nil {
		return cfg.Access.Client(), nil
	}
	//nolint:gosec // only if the user asks for it
	config := &tls.Config{RootCAs: cfg.Access.Authorities, InsecureSkipVerify: cfg.SkipVerify}
	if cfg.Authorities != "" {
		var err error
		if config.RootCAs, err = httproute.ReadAuthorities(cfg.Authorities); err != nil {
			return nil, fmt.Errorf("read the certificates to trust: %w", err)
		}
	}
	return &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}}, nil
}

// URL returns the server's address.
func (c *Client) URL() string { return c.url }

// call sends a request, and decodes the answer into result unless that is nil.
func (c *Client) call(ctx context.Context, method, path string, body io.Reader, result any) error {
	timeout := callTimeout
	if method == http.MethodPut {
		timeout = uploadTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, c.url+path, body)
	if err != nil {
		return err
	}
	request.Header = c.headers.Clone()
	if method == http.MethodPost {
		request.Header.Set("Content-Type", "application/json")
	}
	answer, err := c.http.Do(request)
	if err != nil {
		return fmt.Errorf("reach the Jobs API: %w", err)
	}
	defer answer.Body.Close() //nolint:errcheck // it is only read
	if answer.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(answer.Body, errorBytesMax)) // The status alone says enough.
		return &StatusError{Status: answer.StatusCode, Text: strings.TrimSpace(string(text))}
	}
	if result == nil {
		return nil
	}
	if err := json.NewDecoder(answer.Body).Decode(result); err != nil {
		return fmt.Errorf("read the answer of %s: %w", c.url, err)
	}
	return nil
}

// callJob is call for a path below a job's.
func (c *Client) callJob(ctx context.Context, method, id, path string, result any) error {
	if err := submission.CheckID(id); err != nil {
		return err
	}
	return c.call(ctx, method, "/api/jobs/"+url.PathEscape(id)+path, nil, result)
}

// Submit uploads the local files that the runtime environment names, submits a request, and returns the submission's
// id.
func (c *Client) Submit(ctx context.Context, request submission.Request) (string, error) {
	var err error
	if request.RuntimeEnv, err = c.uploadLocalFiles(ctx, request.RuntimeEnv); err != nil {
		return "", err
	}
	body, err := json.Marshal(request)
	if err != nil {
		return "", err
	}
	var answer struct {
		ID string `json:"submission_id"`
	}
	err = c.call(ctx, http.MethodPost, "/api/jobs/", bytes.NewReader(body), &answer)
	return answer.ID, err
}

// Get describes a submission or a plain driver.
func (c *Client) Get(ctx context.Context, id string) (d submission.Details, err error) {
	err = c.callJob(ctx, http.MethodGet, id, "", &d)
	return d, err
}

// List describes all submissions and plain drivers.
func (c *Client) List(ctx context.Context) (all []submission.Details, err error) {
	err = c.call(ctx, http.MethodGet, "/api/jobs/", nil, &all)
	return all, err
}

// Stop asks a submission to stop, and returns before it has.
func (c *Client) Stop(ctx context.Context, id string) error {
	return c.callJob(ctx, http.MethodPost, id, "/stop", nil)
}

// Delete deletes the record of a finished submission.
func (c *Client) Delete(ctx context.Context, id string) error {
	return c.callJob(ctx, http.MethodDelete, id, "", nil)
}

// Log returns the log that a submission has written so far.
func (c *Client) Log(ctx context.Context, id string) (string, error) {
	var answer struct {
		Logs string `json:"logs"`
	}
	err := c.callJob(ctx, http.MethodGet, id, "/logs", &answer)
	return answer.Logs, err
}

// Follow writes a submission's log from its start until the status is final, and returns the final details. If the
// connection breaks after the first answer, it continues where it was.
func (c *Client) Follow(ctx context.Context, id string, w io.Writer) (submission.Details, error) {
	d, err := c.Get(ctx, id)
	if err != nil {
		return d, err
	}
	for page := (submission.LogPage{}); !page.Done; {
		path := fmt.Sprintf("/logs/page?offset=%d", page.Next)
		if err := persist(ctx, func() error { return c.callJob(ctx, http.MethodGet, id, path, &page) }); err != nil {
			return d, fmt.Errorf("follow the log of %s: %w", id, err)
		}
		if _, err := io.WriteString(w, page.Text); err != nil {
			return d, err
		}
	}
	return c.Wait(ctx, id)
}

// Wait returns the details of a submission when its status is final.
func (c *Client) Wait(ctx context.Context, id string) (d submission.Details, err error) {
	for pause := backoff.New(20*time.Millisecond, time.Second); ; {
		if err := persist(ctx, func() error { d, err = c.Get(ctx, id); return err }); err != nil || d.Status.Final() {
			return d, err
		}
		if !pause.Wait(ctx) {
			return d, ctx.Err()
		}
	}
}

// persist repeats a call for up to outageMax while the server, or a proxy in front of it, cannot answer.
func persist(ctx context.Context, call func() error) error {
	var since time.Time
	for pause := backoff.New(100*time.Millisecond, 2*time.Second); ; {
		err := call()
		if refusal, refused := errors.AsType[*StatusError](err); err == nil ||
			refused && refusal.Status < http.StatusBadGateway {
			return err
		}
		if since.IsZero() {
			since = time.Now()
		}
		if time.Since(since) > outageMax || !pause.Wait(ctx) {
			return err
		}
	}
}

// IsUntrusted reports whether a call has failed because the server's certificate is from an unknown authority.
func IsUntrusted(err error) bool {
	_, untrusted := errors.AsType[x509.UnknownAuthorityError](err)
	return untrusted
}
