package languages

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

var collectorProgram = flag.String("collector", "",
	"an OpenTelemetry Collector through which all spans go; make collector-test builds one")

const collectorConfig = `
receivers: {otlp: {protocols: {http: {endpoint: "127.0.0.1:0"}}}}
exporters: {otlp_http: {endpoint: %q}}
service:
  telemetry: {metrics: {level: none}}
  pipelines: {traces: {receivers: [otlp], exporters: [otlp_http]}}
`

var collectorListens = regexp.MustCompile(`Starting HTTP server.*"(127\.0\.0\.1:\d+)"`)

// through returns where programs send spans that are to reach an endpoint: to a collector that runs until ctx ends, if
// the flag names one.
func through(ctx context.Context, t *testing.T, endpoint string) string {
	t.Helper()
	if *collectorProgram == "" {
		return endpoint
	}
	cmd := exec.CommandContext(ctx, *collectorProgram, "--config", "env:CONFIG")
	cmd.Env = []string{"CONFIG=" + fmt.Sprintf(collectorConfig, endpoint)}
	log, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	var said strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(log, &said)); lines.Scan(); {
		if m := collectorListens.FindStringSubmatch(lines.Text()); m != nil {
			t.Logf("the OpenTelemetry Collector listens at %s", m[1])
			go func() { _, _ = io.Copy(io.Discard, log) }()
			return "http://" + m[1]
		}
	}
	t.Fatalf("the collector does not listen:\n%s", said.String())
	return ""
}
