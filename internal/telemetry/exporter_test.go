package telemetry

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/otlp"
)

// overBothProtocols runs test with an environment that points to a collector, once over gRPC and once over HTTP.
func overBothProtocols(t *testing.T, test func(*testing.T, *otlp.Collector)) {
	t.Helper()
	for _, protocol := range []string{protocolGRPC, protocolHTTP} {
		t.Run(protocol, func(t *testing.T) {
			clearEnv(t)
			collector := otlp.Start(t)
			t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.HTTPEndpoint())
			if protocol == protocolGRPC {
				t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.Endpoint())
			}
			test(t, collector)
		})
	}
}

func TestSpansSurviveACollectorThatRestarts(t *testing.T) { //nolint:paralleltest // It sets variables.
	overBothProtocols(t, func(t *testing.T, collector *otlp.Collector) {
		t.Helper()
		tracer := mustOpen(t, Config{})
		for range 2 {
			tracer.Emit(&Span{Op: Queue, Start: 1, End: 2})
			collector.Restart(2)
			if err := tracer.Flush(waitContext(t)); err != nil {
				t.Fatal(err)
			}
		}
		if got := tracer.Stats(); got != (Stats{Exported: 2}) || len(collector.Spans()) != 2 {
			t.Errorf("stats are %+v and the collector has %d spans, want 2 exported", got, len(collector.Spans()))
		}
	})
}

func TestAttemptThatTimesOutIsRetried(t *testing.T) {
	overBothProtocols(t, func(t *testing.T, collector *otlp.Collector) {
		t.Helper()
		t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "300")
		var attempts atomic.Int32
		collector.Answer(func(ctx context.Context) error {
			if attempts.Add(1) == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		exportOne(t)
	})
}

func TestRetriesStopAtTheExportTimeout(t *testing.T) {
	overBothProtocols(t, func(t *testing.T, collector *otlp.Collector) {
		t.Helper()
		t.Setenv("OTEL_BSP_EXPORT_TIMEOUT", "50")
		collector.Restart(1 << 30)
		tracer := mustOpen(t, Config{})
		tracer.Emit(&Span{Op: Queue, Start: 1, End: 2})
		if err := tracer.Flush(waitContext(t)); err == nil || tracer.Stats() != (Stats{Failed: 1}) {
			t.Errorf("Flush returned %v and stats are %+v, want one failed span", err, tracer.Stats())
		}
	})
}

func TestUserOfTheEndpointIsSentOverEachProtocol(t *testing.T) {
	overBothProtocols(t, func(t *testing.T, collector *otlp.Collector) {
		t.Helper()
		t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT",
			strings.Replace(os.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT"), "://", "://a:b@", 1)+"?c=d")
		exportOne(t)
		if got := collector.Header("authorization"); len(got) != 1 || got[0] != "Basic YTpi" {
			t.Errorf("the collector got the authorization %q", got)
		}
	})
}

func TestOpenPrintsNoSecretAndAcceptsABareAddress(t *testing.T) {
	t.Parallel()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	collector := otlp.Start(t)
	cmd := exec.CommandContext(waitContext(t), executable)
	cmd.Env = append(environ(), childEnv+"=install", "OTEL_EXPORTER_OTLP_INSECURE=true",
		"OTEL_EXPORTER_OTLP_HEADERS=a=1,Authorization: s3cret",
		"OTEL_EXPORTER_OTLP_ENDPOINT="+strings.TrimPrefix(collector.Endpoint(), "http://"))
	out, err := cmd.CombinedOutput()
	if text := string(out); err != nil || strings.Count(text, "\n") != 1 || !strings.Contains(text, "header 2") ||
		strings.Contains(text, "s3cret") {
		t.Errorf("child: %v\n%s\nwant only a warning about header 2", err, out)
	}
	if got := collector.Header("a"); len(got) != 1 {
		t.Errorf("the collector got the header %q", got)
	}
}

func TestOpenLeavesTheEnvironmentAsItWas(t *testing.T) {
	clearEnv(t)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "127.0.0.1:1")
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "a")
	mustOpen(t, Config{})
	if got := os.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT") + " " +
		os.Getenv("OTEL_EXPORTER_OTLP_HEADERS"); got != "127.0.0.1:1 a" {
		t.Errorf("the variables are %q", got)
	}
}
