package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// envPython tells init which interpreter has built the virtual environment that the entrypoint runs in. Other nodes do
// not have that environment yet, so workers start from the interpreter.
const envPython = "MOBULA_SUBMISSION_PYTHON"

// envNodePython names the interpreter whose Mobula is supplied to the entrypoint.
const envNodePython = "MOBULA_SUBMISSION_NODE_PYTHON"

// python is an interpreter that has the mobula package. The zero value means that the entrypoint's PATH has none.
type python struct {
	Executable string `json:"executable"`
	Package    string `json:"package"` // the directory of the package
	// Supply has the variables with which other interpreters import this package. It is empty for an earlier version
	// of the package. Its PYTHONPATH has only the additions.
	Supply map[string]string `json:"supply"`
}

// findScript runs a Python program with each interpreter until one succeeds. findProgram finds the package without the
// cost of importing it.
const (
	findScript  = `for python in ${MOBULA_PYTHON:+"$MOBULA_PYTHON"} python python3; do "$python" -c "$1" "$2" && break; done`
	findProgram = `import importlib.util, json, os, runpy, sys
found = {"executable": sys.executable, "package": importlib.util.find_spec("mobula").submodule_search_locations[0]}
if os.path.exists(supply := found["package"] + "/_runtime_env/supply.py"):
    found["supply"] = runpy.run_path(supply)["variables"]({})
with open(sys.argv[1], "w") as file: json.dump(found, file)`
)

// findPython looks for an interpreter in an environment. It uses dir for a temporary file.
func findPython(ctx context.Context, dir string, vars map[string]string) (python, error) {
	var p python
	result := filepath.Join(dir, "python.json")
	_, err := command{args: []string{shell, "-c", findScript, shell, findProgram, result}, dir: dir, env: vars}.run(ctx)
	if err == nil && readJSON(result, &p) != nil {
		p = python{}
	}
	return p, err
}

// rayPath returns the directory in which "import ray" finds Mobula.
func (p python) rayPath() string { return filepath.Join(p.Package, "ray", "_path") }

// layout says where the parts of a runtime environment are on this machine. mobula._runtime_env.entrypoint writes it as
// JSON.
type layout struct {
	Directory  string            `json:"directory"`   // the working directory, or ""
	Path       []string          `json:"path"`        // the additions to Python's import path
	VirtualEnv string            `json:"virtual_env"` // the virtual environment, or ""
	Variables  map[string]string `json:"variables"`   // the variables that activate a conda environment
	Error      string            `json:"error"`       // why the setup has failed, or ""
	python     python
}

// setUp has the Python client set up an environment. It uses dir for temporary files.
func (p python) setUp(
	ctx context.Context, dir string, env submission.RuntimeEnv, vars map[string]string, output *os.File,
) (layout, error) {
	var l layout
	if p.Executable == "" {
		return l, errors.New("pip, uv, conda, wheels and downloads need a Python that has the mobula package: put " +
			"it on the node's PATH, or name it in MOBULA_PYTHON")
	}
	text, err := json.Marshal(env)
	if err != nil {
		return l, err
	}
	request, result := filepath.Join(dir, "runtime_env.json"), filepath.Join(dir, "layout.json")
	if err := os.WriteFile(request, text, 0o600); err != nil {
		return l, err
	}
	vars = maps.Clone(vars)
	vars["MOBULA_RUNTIME_DIR"] = dir // Archives are unpacked there.
	args := []string{p.Executable, "-P", "-m", "mobula._runtime_env.entrypoint", request, result}
	code, err := command{args: args, dir: dir, env: vars, stdout: output, stderr: output}.run(ctx)
	switch {
	case err != nil:
		return l, err
	case readJSON(result, &l) != nil:
		return l, fmt.Errorf("%s has exited with code %d: see the log", p.Executable, code)
	case l.Error != "":
		return l, errors.New(l.Error)
	}
	return l, nil
}

// export makes the entrypoint's programs use the layout, supplies Mobula to the interpreters that lack it, and makes
// "import ray" mean Mobula in all of them.
func (l layout) export(vars map[string]string) {
	maps.Copy(vars, l.Variables)
	path := l.Path
	if l.python.Package != "" {
		path = slices.Concat(path, []string{l.python.rayPath()})
		if vars["MOBULA_RAY"] == "" {
			vars["MOBULA_RAY"] = "1"
		}
	}
	prepend(vars, "PYTHONPATH", path...)
	vars[envNodePython] = l.python.Executable
	for name, value := range l.python.Supply {
		if name == "PYTHONPATH" {
			prepend(vars, name, value)
		} else {
			vars[name] = value
		}
	}
	if l.VirtualEnv != "" {
		vars["VIRTUAL_ENV"], vars[envPython] = l.VirtualEnv, l.python.Executable
		prepend(vars, "PATH", filepath.Join(l.VirtualEnv, "bin"))
	}
}

// prepend puts directories at the front of a search path.
func prepend(vars map[string]string, name string, dirs ...string) {
	if len(dirs) > 0 {
		vars[name] = strings.Join(slices.Concat(dirs, filepath.SplitList(vars[name])), string(filepath.ListSeparator))
	}
}

func readJSON(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}
