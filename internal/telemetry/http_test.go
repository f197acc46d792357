package telemetry

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// flushToHTTP sends three spans to a collector that answers as handler does. The endpoint has a user and a query.
func flushToHTTP(t *testing.T, handler http.HandlerFunc) (Stats, error) {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
		"http://me:s3cret%2F@"+server.Listener.Addr().String()+"/a%2Fb?token=s3cret&x=%20")
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocolHTTP)
	tracer := mustOpen(t, Config{})
	for range 3 {
		tracer.Emit(&Span{Op: Queue, Start: 1, End: 2})
	}
	err := tracer.Flush(waitContext(t))
	return tracer.Stats(), err
}

func TestAnswersOverHTTPAreCounted(t *testing.T) { //nolint:paralleltest // It sets variables.
	const protobuf = "application/x-protobuf"
	partial := func(rejected int64) string {
		b, err := proto.Marshal(&collectorpb.ExportTraceServiceResponse{
			PartialSuccess: &collectorpb.ExportTracePartialSuccess{RejectedSpans: rejected, ErrorMessage: "why"},
		})
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for name, test := range map[string]struct {
		// status, kind and body are the first answer. Later requests succeed.
		status     int
		kind, body string
		failed     uint64
		wantError  string
	}{
		"accepted":                {status: 200, kind: protobuf},
		"accepted by a proxy":     {status: 202, kind: "text/html", body: "<b>"},
		"accepted with a warning": {status: 200, kind: protobuf, body: partial(0)},
		"partly accepted":         {200, protobuf, partial(2), 2, "export 2 spans"},
		"too many rejected":       {200, protobuf, partial(1 << 62), 3, "export 3 spans"},
		"partly accepted, JSON": {
			200, "application/json; charset=utf-8",
			`{"partialSuccess":{"rejectedSpans":"2","errorMessage":"why"}}`, 2, "why",
		},
		"bad request":       {400, "text/plain", "no such field", 3, "no such field"},
		"too many requests": {status: 429},
		"unavailable":       {status: 503},
	} {
		t.Run(name, func(t *testing.T) {
			clearEnv(t)
			var requests atomic.Int32
			got, err := flushToHTTP(t, func(w http.ResponseWriter, _ *http.Request) {
				if requests.Add(1) == 1 {
					w.Header().Set("Content-Type", test.kind)
					w.WriteHeader(test.status)
					_, _ = io.WriteString(w, test.body) // The counts show whether the body arrived.
				}
			})
			if want := (Stats{Exported: 3 - test.failed, Failed: test.failed}); got != want {
				t.Errorf("stats are %+v, want %+v", got, want)
			}
			if text := fmt.Sprint(err); (err != nil) != (test.failed > 0) || !strings.Contains(text, test.wantError) ||
				strings.Contains(text, "s3cret") {
				t.Errorf("Flush returned %v, want %q and no secret", err, test.wantError)
			}
		})
	}
}

func TestUserAndQueryOfTheEndpointReachTheCollector(t *testing.T) { //nolint:paralleltest // It sets variables.
	for headers, authorization := range map[string]string{
		"":                         "Basic " + base64.StdEncoding.EncodeToString([]byte("me:s3cret/")),
		"authorization=Bearer%20x": "Bearer x",
	} {
		clearEnv(t)
		t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", headers)
		_, err := flushToHTTP(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Header.Get("Authorization") != authorization:
				http.Error(w, r.Header.Get("Authorization"), http.StatusUnauthorized)
			case r.RequestURI == "/a%2Fb?token=s3cret&x=%20":
				http.Redirect(w, r, "/moved", http.StatusTemporaryRedirect)
			case r.RequestURI != "/moved":
				http.Error(w, r.RequestURI, http.StatusNotFound)
			}
		})
		if err != nil {
			t.Errorf("with the headers %q: %v", headers, err)
		}
	}
}

func TestUnknownCertificateOverHTTPIsNotRetried(t *testing.T) {
	clearEnv(t)
	var hellos atomic.Int32
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(
		*tls.ClientHelloInfo,
	) (*tls.Config, error) {
		hellos.Add(1)
		return nil, nil //nolint:nilnil // crypto/tls then keeps the server's configuration.
	}}
	server.StartTLS()
	defer server.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", server.URL+"?token=s3cret")
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocolHTTP)
	tracer := mustOpen(t, Config{})
	tracer.Emit(&Span{Op: Queue, Start: 1, End: 2})
	text := fmt.Sprint(tracer.Flush(waitContext(t)))
	if !strings.Contains(text, "certificate") || strings.Contains(text, "s3cret") || hellos.Load() != 1 {
		t.Errorf("Flush returned %s after %d attempts, want an error about the certificate after one attempt",
			text, hellos.Load())
	}
}

func TestExportsJSONOverHTTPSWithBothSidesCertificates(t *testing.T) {
	clearEnv(t)
	id := newIdentity(t)
	var got atomic.Pointer[tracepb.TracesData]
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		z, err := gzip.NewReader(r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		b, err := io.ReadAll(z)
		if err != nil || r.URL.Path != "/in" || r.Header.Get("Content-Type") != "application/json" ||
			r.Header.Get("X-Key") != "s" {
			http.Error(w, fmt.Sprint(err, r.URL, r.Header), http.StatusBadRequest)
			return
		}
		batch, err := unmarshalJSON(b)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		got.Store(batch)
	}))
	server.TLS = id.server()
	server.StartTLS()
	defer server.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", server.URL+"/in")
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-key=s")
	t.Setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
	id.setEnv(t)
	exportOne(t)
	if spans := got.Load().GetResourceSpans()[0].GetScopeSpans()[0].GetSpans(); len(spans) != 1 ||
		spans[0].GetName() != "queue" || len(spans[0].GetTraceId()) != 16 {
		t.Errorf("collector got %v", spans)
	}
}

// unmarshalJSON reads OTLP's JSON by converting it to protobuf's JSON first.
func unmarshalJSON(b []byte) (*tracepb.TracesData, error) {
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.UseNumber()
	if err := decoder.Decode(&tree); err != nil {
		return nil, err
	}
	if err := unhexIDs(tree); err != nil {
		return nil, err
	}
	b, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	var batch tracepb.TracesData
	return &batch, protojson.Unmarshal(b, &batch)
}

// unhexIDs turns the ids in a tree of JSON into base64.
func unhexIDs(tree any) error {
	switch node := tree.(type) {
	case []any:
		for _, item := range node {
			if err := unhexIDs(item); err != nil {
				return err
			}
		}
	case map[string]any:
		for key, value := range node {
			text, ok := value.(string)
			if !ok || key != "traceId" && key != "spanId" && key != "parentSpanId" {
				if err := unhexIDs(value); err != nil {
					return err
				}
				continue
			}
			id, err := hex.DecodeString(text)
			if err != nil {
				return err
			}
			node[key] = base64.StdEncoding.EncodeToString(id)
		}
	}
	return nil
}
