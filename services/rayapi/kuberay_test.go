package rayapi

import (
	"testing"
	"time"
)

func TestANewApplicationRunsOnlyOnceItsPodsCanBeEndpoints(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		age          float64
		status, want string
	}{
		{9.5, "RUNNING", "DEPLOYING"},
		{10, "RUNNING", "RUNNING"},
		{-1, "RUNNING", "DEPLOYING"},
		{-600, "RUNNING", "RUNNING"},
		{1, "DEPLOY_FAILED", "DEPLOY_FAILED"},
	} {
		app := Row{"status": c.status, "last_deployed_time_s": 1000 - c.age}
		if delayRunningStatus(Row{"shop": app}, time.Unix(1000, 0)); app["status"] != c.want {
			t.Errorf("%s after %v s is reported as %v, want %s", c.status, c.age, app["status"], c.want)
		}
	}
}
