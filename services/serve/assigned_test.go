package serve

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
)

// reportedSerial keeps the serial of the last report that was written to it.
type reportedSerial struct{ atomic.Int64 }

func (s *reportedSerial) Write(line []byte) (int, error) {
	var r report
	err := json.Unmarshal(line, &r)
	s.Store(int64(r.Serial))
	return len(line), err
}

func TestAPlanIsAcknowledgedWhenItsReplicasAreFoundOrAfterALimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, err := proxy.New(proxy.Config{})
		if err != nil {
			t.Fatal(err)
		}
		s := &server{proxy: p, news: make(chan struct{}, 1), deployments: map[string]*deployment{}}
		var reported reportedSerial
		ended := make(chan error, 1)
		go func() { ended <- s.reportTo(t.Context(), json.NewEncoder(&reported), false) }()
		t.Cleanup(func() {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})

		found := map[string]chan struct{}{"fast": make(chan struct{}), "slow": make(chan struct{}), "missing": nil}
		close(found["fast"])
		connect := func(ctx context.Context, deployment, _ string, at pool.Place) (*replica, error) {
			select {
			case <-found[at.ID]:
				return newAssigned(ctx, mobula.Handle{}, deployment, "", at), nil
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		apply := func(serial int, replicas string) {
			t.Helper()
			var next plan
			text := fmt.Sprintf(`{"Serial": %d, "Deployments": {"d": {"Assigned": %s}}}`, serial, replicas)
			if err := json.Unmarshal([]byte(text), &next); err != nil {
				t.Fatal(err)
			}
			s.apply(t.Context(), next, connect)
		}
		expect := func(after time.Duration, want int64) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			if got := reported.Load(); got != want {
				t.Fatalf("the proxy has acknowledged plan %d, want %d", got, want)
			}
		}

		apply(1, `["fast"]`)
		expect(0, 1)
		apply(2, `["fast", "slow"]`)
		expect(connectWait/2, 1)
		close(found["slow"])
		expect(0, 2)

		apply(3, `["fast", "missing"]`)
		expect(connectWait/2, 2)
		apply(4, `["missing"]`) // A further plan does not extend the wait.
		expect(connectWait/2+loadInterval, 4)
	})
}
