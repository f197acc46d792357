package core

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/csv"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"reflect"
	"regexp/syntax"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
)

func errorOf[T any](_ T, err error) error { return err }

// arrives checks that errors.As finds a T with the same text in an error that was wrapped and sent, and returns it.
func arrives[T error](t *testing.T, err error) T {
	t.Helper()
	want, ok := errors.AsType[T](err)
	if !ok {
		t.Fatalf("%#v has no %T", err, want)
	}
	got, ok := errors.AsType[T](sent(t, sent(t, fmt.Errorf("load: %w", err))))
	if !ok || got.Error() != want.Error() {
		t.Fatalf("the %T %q came as %#v", want, want.Error(), got)
	}
	return got
}

func TestErrorsOfParsersKeepTheirTypes(t *testing.T) {
	t.Parallel()
	var v struct {
		Count int
		Since time.Duration
	}
	if e := arrives[*json.UnmarshalTypeError](t, json.Unmarshal([]byte(`{"Count":"x"}`), &v)); e.Field != "Count" ||
		e.Type != reflect.TypeFor[int]() {
		t.Errorf("it came as %#v", e)
	}
	if e := arrives[*json.UnmarshalTypeError](t,
		json.Unmarshal([]byte(`{"Since":"x"}`), &v)); e.Type.Name() != "Duration" || e.Type.Kind() != reflect.Int64 {
		t.Errorf("it came as %#v", e)
	}
	_ = arrives[*json.InvalidUnmarshalError](t, &json.InvalidUnmarshalError{Type: reflect.TypeFor[*int]()})
	_ = arrives[*json.UnsupportedTypeError](t, &json.UnsupportedTypeError{Type: reflect.TypeFor[chan int]()})
	_ = arrives[*json.UnsupportedValueError](t, errorOf(json.Marshal(math.NaN())))
	_ = arrives[*json.MarshalerError](t, errorOf(json.Marshal(json.RawMessage("{"))))
	_ = arrives[*xml.SyntaxError](t, xml.Unmarshal([]byte("<a"), &v))
	_ = arrives[*csv.ParseError](t, errorOf(csv.NewReader(strings.NewReader("a,b\nc")).ReadAll()))
	_ = arrives[*time.ParseError](t, errorOf(time.Parse(time.DateOnly, "today")))
	_ = arrives[*syntax.Error](t, errorOf(syntax.Parse("(", syntax.Perl)))
	_ = arrives[*url.Error](t, errorOf(url.Parse(fmt.Sprint("%", "zz"))))
	_ = arrives[*exec.Error](t, errorOf(exec.LookPath("no such program")))
}

func TestNetworkErrorsKeepTheirTypes(t *testing.T) {
	t.Parallel()
	peer := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5432}
	refused := arrives[*net.OpError](t, &net.OpError{Op: "dial", Net: "tcp", Addr: peer, Err: syscall.ECONNREFUSED})
	if a, ok := refused.Addr.(*net.TCPAddr); !ok || a.Port != peer.Port || refused.Source != nil ||
		refused.Timeout() || !errors.Is(refused, syscall.ECONNREFUSED) {
		t.Errorf("it came as %#v", refused)
	}

	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	address := server.Listener.Addr().String()
	untrusted := errorOf(
		(&tls.Dialer{
			Config: &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12},
		}).DialContext(t.Context(), "tcp", address),
	)
	_ = arrives[*tls.CertificateVerificationError](t, untrusted)
	if e := arrives[x509.UnknownAuthorityError](t, untrusted); !e.Cert.Equal(server.Certificate()) {
		t.Error("the certificate has changed")
	}

	late := &url.Error{
		Op:  "Get",
		URL: server.URL,
		Err: errorOf((&net.Dialer{Deadline: time.Unix(1, 0)}).DialContext(t.Context(), "tcp", address)),
	}
	if e := arrives[net.Error](t, late); !e.Timeout() || !errors.Is(late, context.DeadlineExceeded) ||
		!errors.Is(e, context.DeadlineExceeded) {
		t.Errorf("it came as %#v", e)
	}
}

// apiError has a status, as the errors of cloud libraries do.
type apiError struct{ status *status.Status }

func (e *apiError) Error() string              { return "the API says: " + e.status.Message() }
func (e *apiError) GRPCStatus() *status.Status { return e.status }

func TestAStatusKeepsItsCodeAndDetails(t *testing.T) {
	t.Parallel()
	want, err := status.New(codes.ResourceExhausted, "too many").WithDetails(durationpb.New(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{want.Err(), fmt.Errorf("look up: %w", want.Err()), &apiError{want}} {
		got := sent(t, sent(t, err))
		s, ok := status.FromError(got)
		if !ok || s.Code() != want.Code() || len(s.Details()) != 1 ||
			!proto.Equal(s.Proto().GetDetails()[0], want.Proto().GetDetails()[0]) ||
			!errors.Is(got, want.Err()) {
			t.Errorf("%v came as %v", err, s)
		}
	}
}
