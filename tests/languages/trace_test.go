package languages

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/otlp"
)

// relayed is the trace of Go's driver, which calls a task of Python, which calls an actor of TypeScript, which calls a
// task of Go.
const relayed = `submit tools.relay
  queue tools.relay
    run tools.relay
      submit tools.js#Relay
        queue tools.js#Relay
          run tools.js#Relay
      submit tools.js#Relay.add
        queue tools.js#Relay.add
          run tools.js#Relay.add
            submit tools.Add
              queue tools.Add
                run tools.Add
`

//nolint:tparallel // one driver after another, as in TestEachLanguageCallsEach
func TestATraceGoesOnInEveryLanguage(t *testing.T) {
	t.Parallel()
	dir, env, python := setUp(t)
	addTools(t, dir)
	var direct []string
	for _, f := range []string{"tools.Add", "tools.add", "tools.js#add"} {
		direct = append(direct, "submit "+f+"\n  queue "+f+"\n    run "+f+"\n")
	}
	for _, caller := range drivers(python) {
		t.Run("from "+caller.name, func(t *testing.T) {
			want := strings.Join(direct, "")
			if caller.name == "go" {
				want += relayed
			} else {
				long.Test(t, "each driver starts workers of three languages")
			}
			spans := collect(t, dir, env, caller.command, strings.Count(want, "\n"))
			if got := spans.Tree(); got != want {
				t.Errorf("the spans are\n%s\nwant\n%s", got, want)
			}
			for _, span := range spans {
				if parent, ok := spans.Parent(span); ok && parent.TraceID != span.TraceID {
					t.Errorf("%s is in another trace than %s", span.Name, parent.Name)
				}
				const wait = "mobula.queue_ns"
				if queue, _ := spans.Parent(span); strings.HasPrefix(span.Name, "run ") &&
					span.Attributes[wait] != queue.Attributes[wait] {
					t.Errorf("%s has waited %v ns, but its queue span says %v", span.Name, span.Attributes[wait],
						queue.Attributes[wait])
				}
			}
		})
	}
}

// collect runs a driver that traces until a collector has so many spans. The driver stays until its input ends, and its
// workers with it.
func collect(t *testing.T, dir string, env, command []string, count int) otlp.Spans {
	t.Helper()
	collector := otlp.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], slices.Concat(command[1:], []string{"trace"})...)
	cmd.Dir = dir
	cmd.Env = slices.Concat(env, []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + through(ctx, t, collector.HTTPEndpoint()),
		"OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf", "OTEL_BSP_SCHEDULE_DELAY=10",
		"NODE_OPTIONS=--import " + filepath.Join(dir, "tracing.js"),
	})
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = &output, &output
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		ended <- cmd.Run()
		cancel()
	}()
	spans, err := collector.Wait(ctx, func(s otlp.Spans) bool { return len(s) >= count })
	_ = input.Close() // closed already if the driver has failed
	if exit := <-ended; exit != nil || err != nil {
		t.Fatalf("the driver: %v; the collector: %v\n%s", exit, err, output.String())
	}
	return spans
}
