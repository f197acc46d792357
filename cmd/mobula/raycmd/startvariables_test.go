package raycmd

import (
	"maps"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/services/httpapi"
)

func TestVariablesOverrideResourcesAndLabels(t *testing.T) {
	t.Setenv(resourcesVariable, `{"CPU": 3, "GPU": 1, "disk": 2}`)
	t.Setenv(labelsVariable, `{"zone": "b"}`)
	cfg := agent.Config{NoCPUs: true, Labels: map[string]string{"zone": "a", "rack": "1"}}
	notes := applyVariables(&cfg)
	if len(notes) > 0 || cfg.CPUs != 3 || cfg.NoCPUs || *cfg.GPUs != 1 || cfg.Resources["disk"] != 2 ||
		!maps.Equal(cfg.Labels, map[string]string{"zone": "b", "rack": "1"}) {
		t.Errorf("got %+v and the notes %q", cfg, notes)
	}
}

func TestVariablesSetTheDefaultSpillDirectory(t *testing.T) { //nolint:paralleltest // It sets variables.
	for _, c := range []struct{ flag, directory, paths, want string }{
		{"", "", `"/a"`, "/a"}, {"", "", `["/a", "/d"]`, "/a"}, {"", "/b", `"/a"`, "/b"}, {"/c", "/b", `"/a"`, "/c"},
	} {
		t.Setenv("RAY_object_spilling_directory", c.directory)
		t.Setenv("RAY_object_spilling_config", `{"type": "filesystem", "params": {"directory_path": `+c.paths+`}}`)
		cfg := agent.Config{SpillDir: c.flag}
		if notes := applyVariables(&cfg); len(notes) > 0 || cfg.SpillDir != c.want {
			t.Errorf("%+v: got %q and the notes %q", c, cfg.SpillDir, notes)
		}
	}
}

func TestUselessVariablesGiveNotes(t *testing.T) {
	t.Setenv(resourcesVariable, `{"CPU": 3, "disk": -1}`)
	t.Setenv(labelsVariable, `zone=b`)
	t.Setenv("RAY_START_HOOK", "site.hook")
	t.Setenv("RAY_LOG_TO_STDERR", "0")
	t.Setenv("RAY_object_spilling_config", `{"type": "smart_open"}`)
	t.Setenv("RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S", "soon")
	var cfg agent.Config
	if notes := applyVariables(&cfg); len(notes) != 5 || cfg.CPUs != 0 {
		t.Errorf("got %v CPUs and the notes %q", cfg.CPUs, notes)
	}
}

func TestAHeadSaysThatItsClientPortHasNoTLS(t *testing.T) { //nolint:paralleltest // It sets a variable.
	for value, warns := range map[string]bool{"1": true, "0": false} {
		t.Setenv("RAY_USE_TLS", value)
		var said strings.Builder
		var flags httpFlags
		cmd := &cobra.Command{}
		cmd.SetErr(&said)
		flags.register(cmd)
		flags.applyDriverPort(&launch{cmd: cmd}, &httpapi.Config{})
		if strings.Contains(said.String(), "RAY_USE_TLS does not encrypt") != warns {
			t.Errorf("with %s, the command said %q", value, said.String())
		}
	}
}

func TestVariablesForProgramsGiveNotesIfTheyAskForSomething(t *testing.T) { //nolint:paralleltest // It sets variables.
	for _, c := range []struct {
		name, value string
		notes       int
	}{
		{"RAY_TRAIN_COUNT_PREEMPTION_AS_FAILURE", "0", 1},
		{"RAY_TRAIN_COUNT_PREEMPTION_AS_FAILURE", "1", 0},
		{"RAY_scheduler_spread_threshold", "0", 1},
		{"RAY_SERVE_ENABLE_HA_PROXY", "1", 1},
		{"RAY_SERVE_ENABLE_HA_PROXY", "0", 0},
	} {
		t.Setenv(c.name, c.value)
		if notes := applyVariables(&agent.Config{}); len(notes) != c.notes {
			t.Errorf("%+v: got the notes %q", c, notes)
		}
		t.Setenv(c.name, "")
	}
}
