package telemetry

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/baggage"
)

func TestBaggageBeyondTheLimitsLosesWholeEntries(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{1: baggageEntriesMax, 1000: 8, 9000: 0} {
		var bag baggage.Baggage
		for i := range 100 {
			m, _ := baggage.NewMemberRaw(fmt.Sprint("k", i), strings.Repeat("x", size))
			bag, _ = bag.SetMember(m)
		}
		header := InjectBaggage(baggage.ContextWithBaggage(t.Context(), bag))
		if got := baggage.FromContext(ExtractBaggage(t.Context(), header)).Len(); got != want {
			t.Errorf("%d entries of %d bytes have arrived, want %d", got, size, want)
		}
	}
}

func TestARequestKeepsItsTraceWhileTracingIsOff(t *testing.T) {
	t.Parallel()
	sent := "00-" + strings.Repeat("a", 32) + "-" + strings.Repeat("b", 16) + "-01"
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", http.NoBody)
	r.Header = http.Header{"Traceparent": {sent}, "Tracestate": {"a=1", "b=2"}, "Baggage": {"x=1", "y=2"}}
	r, span := StartRequest(nil, r, "/")
	EndRequest(span, http.StatusOK)
	if parent, state := Inject(r.Context()); parent != sent || state != "a=1,b=2" ||
		InjectBaggage(r.Context()) != "x=1,y=2" {
		t.Errorf("got %q, %q and %q", parent, state, InjectBaggage(r.Context()))
	}
}

func TestABatchHasOnlyTheBaggageThatItsCallersShare(t *testing.T) {
	t.Parallel()
	ctx, _ := StartBatch(ExtractBaggage(t.Context(), "tenant=a,zone=1,own="),
		[]context.Context{ExtractBaggage(t.Context(), "tenant=b,zone=1")})
	if got := InjectBaggage(ctx); got != "zone=1" {
		t.Errorf("the baggage is %q", got)
	}
}
