package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const environmentPage = "docs/reference/environment.md"

// internalVariables lists, without their prefix, the variables that Mobula's processes set for each other. Users
// neither set nor read them.
const internalVariables = `
	CHURN DRIVER_INSTALLED DRIVER_PATH DRIVER_PRELOAD GO_SETUP_ JEST LOGGING OWN_THREADS PROCESS RACE_LOG RAY_START_DIR READY_FD
	RELAY_FAILOVER REMOTE_DRIVER ROLE ROLE_FD ROLE_PROOF RUNTIME RUNTIME_AWAY RUNTIME_COPIES RUNTIME_DIR RUNTIME_ENV
	RUNTIME_ENV_ONLY RUNTIME_ENV_PART_ RUNTIME_PATH RUNTIME_PYTHON RUNTIME_USES SHARED_GPUS SUBMISSION_DIR
	RUNTIME_JOB SUBMISSION_NODE_PYTHON SUPPLIED USER_BASE
	SUBMISSION_PYTHON TRACING_HOOK TYPESCRIPT_SETUP WARM WORKER_DEVICES WORKER_EXECUTABLE WORKER_LANGUAGE WORKER_SOURCE`

var variableName = regexp.MustCompile(`MOBULA_[A-Z0-9_]+`)

func TestEnvironmentPageHasTheVariablesOfTheSource(t *testing.T) {
	t.Parallel()
	used := variablesInSource(t)
	known := variableName.FindAllString(read(t, environmentPage), -1)
	for name := range strings.FieldsSeq(internalVariables) {
		known = append(known, "MOBULA_"+name)
	}
	for name, file := range used {
		if !slices.Contains(known, name) {
			t.Errorf("%s uses %s: describe it in %s, or add it to internalVariables", file, name, environmentPage)
		}
	}
	for _, name := range known {
		if used[name] == "" {
			t.Errorf("no source file uses %s: remove it from %s or from internalVariables", name, environmentPage)
		}
	}
}

// variablesInSource maps each variable that the product's source mentions to one file that mentions it.
func variablesInSource(t *testing.T) map[string]string {
	t.Helper()
	used := map[string]string{}
	visit := func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{
			"__pycache__", "dist", "node_modules", "nodetest", "test", "testdata",
		}, entry.Name()):
			return fs.SkipDir
		case slices.Contains([]string{".go", ".py", ".ts", ".service"}, path.Ext(file)) &&
			!strings.HasSuffix(file, "_test.go"):
			for _, name := range variableName.FindAllString(read(t, file), -1) {
				used[name] = file
			}
		}
		return nil
	}
	for _, source := range []string{
		"agent", "clients/go", "clients/python/hatch_build.py", "clients/python/src", "clients/python-ray/src",
		"clients/typescript/src", "cmd", "codegen", "controlplane", "deploy/systemd", "internal",
		"nodemanager", "services",
	} {
		if err := fs.WalkDir(os.DirFS(root), source, visit); err != nil {
			t.Fatal(err)
		}
	}
	return used
}
