package telemetry

import (
	"context"
	"net/url"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// connectTimeout bounds one attempt to connect. It is gRPC's default, which grpc.WithConnectParams would replace with
// zero.
const connectTimeout = 20 * time.Second

// newGRPCClient configures OpenTelemetry's client for OTLP over gRPC.
func newGRPCClient(s settings, d delivery) (otlptrace.Client, error) {
	target, creds := s.endpoint, insecure.NewCredentials()
	if !strings.HasPrefix(target, "unix:") {
		u, err := url.Parse(s.endpoint)
		if err != nil {
			return nil, err
		}
		target = u.Host
		if u.Scheme == "https" {
			creds = credentials.NewTLS(d.tls)
		}
	}
	// By default gRPC waits up to two minutes before it reconnects, and every export fails meanwhile, even if the
	// collector is back.
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay, reconnect.MaxDelay = pauseFirst, pauseMax
	options := []otlptracegrpc.Option{
		otlptracegrpc.WithEndpoint(target),
		otlptracegrpc.WithTLSCredentials(creds),
		otlptracegrpc.WithHeaders(d.headers),
		// The exporter's own timeout would include the retries. As over HTTP, the timeout applies to each attempt
		// instead.
		otlptracegrpc.WithTimeout(0),
		otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{
			Enabled: true, InitialInterval: pauseFirst, MaxInterval: pauseMax, MaxElapsedTime: s.exportTimeout,
		}),
		otlptracegrpc.WithDialOption(
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: connectTimeout}),
			grpc.WithUnaryInterceptor(limitAttempt(d.timeout)),
		),
	}
	if d.gzip {
		options = append(options, otlptracegrpc.WithCompressor("gzip"))
	}
	return otlptracegrpc.NewClient(options...), nil
}

// limitAttempt returns an interceptor that gives each call a timeout. Zero sets no timeout.
func limitAttempt(timeout time.Duration) grpc.UnaryClientInterceptor {
	return func(
		ctx context.Context,
		method string,
		request, reply any,
		conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		return invoke(ctx, method, request, reply, conn, options...)
	}
}
