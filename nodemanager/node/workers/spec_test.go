package workers

import (
	"maps"
	"slices"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

func TestAWorkerGetsOnlyTheSetupOfItsOwnLanguage(t *testing.T) {
	t.Parallel()
	for language, want := range map[mobulav1.Language]string{
		mobulav1.Language_LANGUAGE_GO:         "A MOBULA_GO_SETUP_1",
		mobulav1.Language_LANGUAGE_TYPESCRIPT: "A MOBULA_TYPESCRIPT_SETUP",
		mobulav1.Language_LANGUAGE_PYTHON:     "A",
	} {
		vars := map[string]string{"A": "", "MOBULA_GO_SETUP_1": "", "MOBULA_TYPESCRIPT_SETUP": ""}
		withholdSetup(vars, language)
		if got := strings.Join(slices.Sorted(maps.Keys(vars)), " "); got != want {
			t.Errorf("a worker of %v gets %s", language, got)
		}
	}
}

func TestTheJobsOwnRuntimeEnvironmentIsItsDefault(t *testing.T) {
	t.Parallel()
	j := &kernel.Job{
		Language: mobulav1.Language_LANGUAGE_PYTHON,
		Workers:  kernel.JobWorkers{Env: map[string]string{runtimeenv.EnvVariable: `{"env_vars":{"A":"1"}}`}},
	}
	own := &kernel.Template{
		Job:      j,
		Language: j.Language,
		Options: &mobulav1.Options{
			RuntimeEnv: j.Workers.Env[runtimeenv.EnvVariable],
			Env:        map[string]string{"A": "1"},
		},
	}
	if len(VariablesOf(own)) > 0 {
		t.Error("a task that names the job's environment is not in it")
	}
	other := &kernel.Template{
		Job:      j,
		Language: j.Language,
		Options:  &mobulav1.Options{RuntimeEnv: `{"env_vars":{"A":"2"}}`, Env: map[string]string{"A": "2"}},
	}
	if len(VariablesOf(other)) == 0 {
		t.Error("a task with another environment is in the job's")
	}
}

func TestPathsInTheCommandOfAWorkerFollowTheCopy(t *testing.T) {
	t.Parallel()
	command := []string{
		"/my app/node", "-r", "/my app/a.js", "--import=/my app/b.js", "-e",
		`f("file:///my%20app/c.js", "/my app/d.js", "/my apps/e.js")`, "--", "/my app/f",
	}
	want := `/my app/node -r /copy/a.js --import=/copy/b.js -e ` +
		`f("file:///copy/c.js", "/copy/d.js", "/my apps/e.js") -- /my app/f`
	if got := strings.Join(movePaths(command, "/my app", "/copy"), " "); got != want {
		t.Errorf("the command is %s", got)
	}
}
