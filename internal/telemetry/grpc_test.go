package telemetry

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/stats"
)

// service is a collector that answers as the test says, to one call at a time.
type service struct {
	collectorpb.UnimplementedTraceServiceServer
	response *collectorpb.ExportTraceServiceResponse

	mu sync.Mutex
	// The rest is guarded by mu.
	spans       int
	compression string
}

// compressions is a stats.Handler that tells a collector how calls are compressed.
type compressions struct{ *service }

func (c compressions) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (c compressions) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (c compressions) HandleConn(context.Context, stats.ConnStats)                       {}
func (c compressions) HandleRPC(_ context.Context, s stats.RPCStats) {
	if header, ok := s.(*stats.InHeader); ok {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.compression = header.Compression
	}
}

func (s *service) Export(
	_ context.Context, r *collectorpb.ExportTraceServiceRequest,
) (*collectorpb.ExportTraceServiceResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, resource := range r.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			s.spans += len(scope.GetSpans())
		}
	}
	return s.response, nil
}

// serve runs a collector until the test ends, and returns its address.
func serve(t *testing.T, s *service, network, address string, options ...grpc.ServerOption) string {
	t.Helper()
	l, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(append(options, grpc.StatsHandler(compressions{s}))...)
	collectorpb.RegisterTraceServiceServer(server, s)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Errorf("serve: %v", err)
		}
	})
	t.Cleanup(func() {
		server.Stop()
		serving.Wait()
	})
	return l.Addr().String()
}

func TestPartialSuccessOverGRPCIsCounted(t *testing.T) {
	clearEnv(t)
	s := &service{response: &collectorpb.ExportTraceServiceResponse{
		PartialSuccess: &collectorpb.ExportTracePartialSuccess{RejectedSpans: 1, ErrorMessage: "one is bad"},
	}}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+serve(t, s, "tcp", "127.0.0.1:0"))
	t.Setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
	tracer := mustOpen(t, Config{})
	for range 3 {
		tracer.Emit(&Span{Op: Queue, CallSite: "x", Start: 1, End: 2})
	}
	if err := tracer.Flush(waitContext(t)); !errors.Is(err, errExport) {
		t.Errorf("Flush says %v, want errExport", err)
	}
	if got := tracer.Stats(); got != (Stats{Exported: 2, Failed: 1}) {
		t.Errorf("stats are %+v, want 2 exported and 1 failed", got)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spans != 3 || s.compression != "gzip" {
		t.Errorf("collector got %d spans compressed as %q, want 3 as gzip", s.spans, s.compression)
	}
}

func TestExportsOverGRPCWithBothSidesCertificates(t *testing.T) {
	clearEnv(t)
	id := newIdentity(t)
	s := &service{}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT",
		serve(t, s, "tcp", "127.0.0.1:0", grpc.Creds(credentials.NewTLS(id.server()))))
	id.setEnv(t)
	exportOne(t)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spans != 1 {
		t.Errorf("collector got %d spans, want 1", s.spans)
	}
}

func TestExportsOverUnixSocket(t *testing.T) {
	clearEnv(t)
	s := &service{}
	socket := filepath.Join(t.TempDir(), "s")
	serve(t, s, "unix", socket)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "unix://"+socket)
	exportOne(t)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spans != 1 {
		t.Errorf("collector got %d spans, want 1", s.spans)
	}
}

// exportOne exports one span as the environment says.
func exportOne(t *testing.T) {
	t.Helper()
	tracer := mustOpen(t, Config{})
	tracer.Emit(&Span{Op: Queue, Start: 1, End: 2})
	if err := tracer.Flush(waitContext(t)); err != nil {
		t.Fatal(err)
	}
}
