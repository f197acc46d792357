package autoscaling

import (
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestAReportAges(t *testing.T) {
	t.Parallel()
	const stored = "\x0a\x01a\x18\x01\x20\x01" // id "a", running, reported at 1 ns
	for age, want := range map[time.Duration]mobulav1.AutoscalerStatus_State{
		time.Second: mobulav1.AutoscalerStatus_STATE_RUNNING, time.Minute: mobulav1.AutoscalerStatus_STATE_SILENT,
		2 * time.Hour: mobulav1.AutoscalerStatus_STATE_UNSPECIFIED,
	} {
		if got := decode([]byte(stored), time.Unix(0, 0).Add(age)).GetState(); got != want {
			t.Errorf("after %v the state is %v, want %v", age, got, want)
		}
	}
	if s := decode([]byte("\xff"), time.Unix(0, 0)); s != nil {
		t.Errorf("a corrupt report is read as %v", s)
	}
}
