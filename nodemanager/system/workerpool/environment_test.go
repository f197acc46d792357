package workerpool

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

func TestWorkersInheritAllExceptTokensAndInterpreterPaths(t *testing.T) {
	t.Parallel()
	own := []string{
		"AWS_REGION=node", "HF_TOKEN=node", "MOBULA_CACHE_DIR=/cache", "MOBULA_JOIN_TOKEN=secret",
		"MOBULA_RUNTIME_ENV={}", "NODE_CHANNEL_FD=3", "NODE_TEST_CONTEXT=child-v8", "NODE_UNIQUE_ID=1",
		"NODE_OPTIONS=-r x", "PYTHONHOME=/node", "PYTHONPATH=/node", "RAY_AUTH_TOKEN=secret",
		"RAY_AUTH_TOKEN_PATH=/token", "VIRTUAL_ENV=/node",
	}
	spec := Spec{Env: map[string]string{"HF_TOKEN": "job", "VIRTUAL_ENV": "/job"}}
	want := []string{
		"AWS_REGION=node", "HF_TOKEN=job", "MOBULA_CACHE_DIR=/cache", guard.EnvMark + "=pool/w", "VIRTUAL_ENV=/job",
	}
	if diff := cmp.Diff(want, environment(own, DefaultInheritEnv(), spec, "pool/w")); diff != "" {
		t.Errorf("environment (-want +got):\n%s", diff)
	}
}
