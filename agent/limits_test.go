package agent

import (
	"strings"
	"testing"
)

func TestAFlagOverridesTheVariableOfItsLimit(t *testing.T) {
	t.Setenv("MOBULA_JOB_BYTES", "2MiB")
	t.Setenv("MOBULA_JOB_TASKS", "3")
	t.Setenv("MOBULA_MAX_WORKERS", "4")
	t.Setenv("MOBULA_REMOVED_GROUPS", "9")
	for given, want := range map[Limits]Limits{{}: {2 << 20, 3, 4, 9}, {5, 6, 7, 8}: {5, 6, 7, 8}} {
		if got, err := given.withEnvironment(); got != want || err != nil {
			t.Errorf("%+v has become %+v, error %v", given, got, err)
		}
	}
}

func TestAnInvalidLimitIsRefusedByName(t *testing.T) {
	for name, text := range map[string]string{
		"MOBULA_JOB_BYTES": "much", "MOBULA_JOB_TASKS": "-1", "MOBULA_MAX_WORKERS": "9999999",
		"MOBULA_REMOVED_GROUPS": "all",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, text)
			if _, err := (Limits{}).withEnvironment(); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("got %v", err)
			}
		})
	}
}
