package agent

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/agent/gpu"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

func newTestHead(cfg Config) *Agent { return &Agent{cfg: cfg, log: slog.New(slog.DiscardHandler)} }

func TestANodeHasTheGPUsThatItIsSaidToHave(t *testing.T) {
	t.Setenv(gpu.Environment, "") // none is found, whatever the machine has
	for want, gpus := range map[int]*int{0: nil, 3: new(3)} {
		h := newTestHead(Config{GPUs: gpus, Labels: map[string]string{"disk": "fast"}})
		c := capacity{request: resource.Request{Custom: make(map[string]int64)}}
		if err := h.addAccelerators(t.Context(), &c); err != nil || c.request.GPUs != int64(want)*resource.Unit ||
			c.labels["disk"] != "fast" || len(c.request.Custom) > 0 {
			t.Errorf("%+v, error %v; want %d GPUs", c, err, want)
		}
	}
}

func TestLabelsThatTheControlPlaneWouldNotTakeAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	many := make(map[string]string)
	for i := range labelsMax + 1 {
		many[strconv.Itoa(i)] = ""
	}
	for _, labels := range []map[string]string{
		many, {"": "a"}, {strings.Repeat("n", 300): "a"}, {"n": strings.Repeat("a", 300)}, {"n": "\xff"},
	} {
		if checkLabels(labels) == nil {
			t.Errorf("%.60v are taken", labels)
		}
	}
	if err := checkLabels(map[string]string{"zone": "a", "empty": ""}); err != nil {
		t.Error(err)
	}
}

//nolint:paralleltest // it sets variables
func TestTheThresholdOfTheMemoryIsTheConfigurationsOrAVariables(t *testing.T) {
	for _, c := range []struct {
		configured  float64
		mobula, ray string
		refresh     string
		want        float64
	}{
		{0, "", "", "", 0}, {0.5, "0.7", "0.8", "", 0.5}, {0, "0.7", "0.8", "", 0.7}, {0, "", "0.8", "250", 0.8},
		{0, "0.7", "", "0", 1}, {0, "much", "", "", -1}, {0, "-1", "", "", -1}, {0, "NaN", "", "", -1},
	} {
		t.Setenv("MOBULA_MEMORY_THRESHOLD", c.mobula)
		t.Setenv("RAY_memory_usage_threshold", c.ray)
		t.Setenv("RAY_memory_monitor_refresh_ms", c.refresh)
		m, err := newTestHead(Config{MemoryThreshold: c.configured}).memoryMonitor()
		if (err != nil) != (c.want < 0) || err == nil && m.Threshold != c.want {
			t.Errorf("%+v: threshold %v, error %v", c, m.Threshold, err)
		}
	}
}

func TestAVariableSetsThePolicyOfTheMemoryMonitor(t *testing.T) {
	for text, want := range map[string]bool{"": false, "default": false, "retriable-first": true} {
		t.Setenv("MOBULA_MEMORY_POLICY", text)
		if m, err := newTestHead(Config{}).memoryMonitor(); err != nil || m.RetriableFirst != want {
			t.Errorf("%q: got %+v and the error %v", text, m, err)
		}
	}
	t.Setenv("MOBULA_MEMORY_POLICY", "newest")
	if _, err := newTestHead(Config{}).memoryMonitor(); err == nil {
		t.Error("an unknown policy is accepted")
	}
}

func TestAVariableSetsTheRetriesAfterAKillForMemory(t *testing.T) { //nolint:paralleltest // It sets a variable.
	for text, want := range map[string]int{"": 8, "0": 0, "3": 3, "-1": -1, "many": 8, "4294967296": 8} {
		t.Setenv("RAY_task_oom_retries", text)
		m, err := newTestHead(Config{}).memoryMonitor()
		if got := m.WithDefaults().Retries; err != nil || got != want {
			t.Errorf("%q: got %d retries and the error %v, want %d", text, got, err, want)
		}
	}
}
