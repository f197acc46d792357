package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// launchedPrograms start an interpreter.
var launchedPrograms = []string{"python", "python3", "uv", "pixi", "conda", "micromamba"}

// launcher is a script that puts Mobula's entries back into PYTHONPATH, and then runs the program of its own name. It
// first removes its directory from PATH, because a program such as pyenv's shim would find the script again.
const launcher = `#!/bin/sh
own=${0%/*}
PATH=$PATH:
case $PATH in *"$own:"*) PATH=${PATH%%"$own:"*}${PATH#*"$own:"} ;; esac
export PATH="${PATH%:}" PYTHONPATH="$MOBULA_SUBMISSION_PYTHONPATH${PYTHONPATH:+:$PYTHONPATH}"
exec "${0##*/}" "$@"
`

// addLaunchers keeps Mobula and "import ray" available to an entrypoint that sets PYTHONPATH, as in
// "PYTHONPATH=src uv run main.py". It writes the launchers into dir, and puts that directory first in PATH.
func (p python) addLaunchers(entrypoint, dir string, vars map[string]string) error {
	if p.Supply == nil || !strings.Contains(entrypoint, "PYTHONPATH=") {
		return nil
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("create the launchers: %w", err)
	}
	for _, name := range launchedPrograms {
		installed := slices.ContainsFunc(filepath.SplitList(vars["PATH"]), func(entry string) bool {
			_, err := os.Stat(filepath.Join(entry, name))
			return err == nil
		})
		if !installed {
			continue // The entrypoint may check for the program, and install it.
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(launcher), 0o700); err != nil {
			return fmt.Errorf("create the launchers: %w", err)
		}
	}
	vars["MOBULA_SUBMISSION_PYTHONPATH"] = p.Supply["PYTHONPATH"] + string(filepath.ListSeparator) + p.rayPath()
	prepend(vars, "PATH", dir)
	return nil
}
