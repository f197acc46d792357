package telemetry

import (
	"context"
	"crypto/tls"
	"errors"
	"mime"
	"net"
	"net/http"
	"net/url"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
)

// httpClient is OpenTelemetry's client for OTLP over HTTP, with a transport that it closes when it stops.
type httpClient struct {
	otlptrace.Client
	transport *http.Transport
}

// newHTTPClient configures OpenTelemetry's client for OTLP over HTTP.
func newHTTPClient(s settings, d delivery) (otlptrace.Client, error) {
	endpoint, err := url.Parse(s.endpoint)
	if err != nil {
		return nil, err
	}
	endpoint.User = nil // readDelivery has turned the user into a header.
	// The program may have replaced http.DefaultTransport.
	transport := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second}).DialContext,
		TLSClientConfig:     d.tls,
		TLSHandshakeTimeout: 10 * time.Second,
		IdleConnTimeout:     90 * time.Second,
		ForceAttemptHTTP2:   true,
	}
	encoding, compression := otlptracehttp.EncodingProtobuf, otlptracehttp.NoCompression
	if s.protocol == protocolHTTPJSON {
		encoding = otlptracehttp.EncodingJSON
	}
	if d.gzip {
		compression = otlptracehttp.GzipCompression
	}
	client := otlptracehttp.NewClient(
		otlptracehttp.WithEndpointURL(endpoint.String()),
		otlptracehttp.WithEncoding(encoding),
		otlptracehttp.WithCompression(compression),
		otlptracehttp.WithHeaders(d.headers),
		otlptracehttp.WithHTTPClient(&http.Client{
			Timeout: d.timeout, Transport: &collectorTransport{endpoint, transport},
		}),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{
			Enabled: true, InitialInterval: pauseFirst, MaxInterval: pauseMax, MaxElapsedTime: s.exportTimeout,
		}),
	)
	return &httpClient{Client: client, transport: transport}, nil
}

// Stop stops the client and closes its connections.
func (c *httpClient) Stop(ctx context.Context) error {
	defer c.transport.CloseIdleConnections()
	return c.Client.Stop(ctx)
}

// collectorTransport adds two things that OTLP requires and otlptracehttp omits. It uses the endpoint's URL unchanged,
// and it makes the exporter retry a request whose connection fails. The exporter never sees the query, so its errors
// cannot show a token.
type collectorTransport struct {
	endpoint *url.URL
	next     http.RoundTripper
}

// RoundTrip sends one request.
func (t *collectorTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	sent := request
	if redirected := request.Response != nil; !redirected {
		sent = request.Clone(request.Context())
		sent.URL = t.endpoint
	}
	response, err := t.next.RoundTrip(sent)
	if err != nil {
		if isTLSFailure(err) {
			return nil, err
		}
		return nil, temporaryError{err}
	}
	response.Request = request
	// The exporter reads a partial success only if the content type has no parameter, such as a charset.
	if kind, _, err := mime.ParseMediaType(response.Header.Get("Content-Type")); err == nil {
		response.Header.Set("Content-Type", kind)
	}
	return response, nil
}

// isTLSFailure reports whether the collector does not speak TLS, or one side refused the other's certificate. A retry
// cannot help then.
func isTLSFailure(err error) bool {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	op, ok := errors.AsType[*net.OpError](err)
	return unverified || plain || ok && op.Op == "remote error"
}

// temporaryError is a failure after which otlptracehttp retries the request.
type temporaryError struct{ error }

// Temporary returns true.
func (temporaryError) Temporary() bool { return true }

// Unwrap returns the failure.
func (e temporaryError) Unwrap() error { return e.error }
