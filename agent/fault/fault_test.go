package fault

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func injector(rule string) (*Injector, error) {
	return New([]string{rule}, 1, slog.New(slog.DiscardHandler))
}

func TestFaultsAreInjectedAsTheirRulesSay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule            string
		handled, failed int // of ten calls of Beat
		took            time.Duration
	}{
		{"Join:lose-request", 10, 0, 0},
		{"Beat:lose-request", 0, 10, 0},
		{"*:lose-request,times=3", 7, 3, 0},
		{"Beat:lose-request,rate=1e-12", 10, 0, 0},
		{"Beat:lose-reply,times=2", 10, 2, 0},
		{"Beat:duplicate", 20, 0, 0},
		{"Beat:delay=2s,times=4", 10, 0, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, err := injector(c.rule)
			if err != nil {
				t.Fatal(err)
			}
			handled, failed, start := 0, 0, time.Now()
			handler := func(_ context.Context, req any) (any, error) {
				handled++
				return req, nil
			}
			for range 10 {
				if _, err := in.unary(t.Context(), new(mobulav1.BeatRequest),
					&grpc.UnaryServerInfo{FullMethod: "/a.Service/Beat"}, handler); err != nil {
					failed++
				}
			}
			if took := time.Since(start); handled != c.handled || failed != c.failed || took != c.took {
				t.Errorf("%d handled and %d failed in %v, want %+v", handled, failed, took, c)
			}
		})
	}
}

func TestRulesThatMakeNoSenseAreRefused(t *testing.T) {
	t.Parallel()
	for rule, want := range map[string]string{
		"Beat":                    "want a method and a fault",
		"Bleat:duplicate":         "one of ApplyCommands, ",
		"disk:hang-while=here":    "an absolute path",
		"Beat:explode":            "want the fault lose-request",
		"Beat:delay":              "delay=DURATION",
		"Beat:delay=-1s":          "above zero",
		"Beat:duplicate,rate=NaN": "want a rate",
		"Beat:duplicate,times=0":  "at least 1",
		"Beat:duplicate,often":    `in place of "often"`,
	} {
		if _, err := injector(rule); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rule, err, want)
		}
	}
}
