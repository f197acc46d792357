package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// launcher is the end of a script that puts Mobula's entries back into PYTHONPATH, and then runs the program of its own
// name. It first removes its directory from PATH, because a program such as pyenv's shim would find the script again.
const launcher = `
own=${0%/*}
PATH=$PATH:
case $PATH in *"$own:"*) PATH=${PATH%%"$own:"*}${PATH#*"$own:"} ;; esac
export PATH="${PATH%:}" PYTHONPATH="$first${PYTHONPATH:+:$PYTHONPATH}:$last"
exec "${0##*/}" "$@"
`

// keepsOrLocates matches an entrypoint that only extends PYTHONPATH, or that asks where a program is.
var keepsOrLocates = regexp.MustCompile(`\$\{?PYTHONPATH\b|\b(which|command -v|type -[pP]) `)

// launchedPrograms returns the programs that get a launcher. An entrypoint may derive other paths from the place of
// python, so python gets a launcher only if it would certainly lose Mobula's entries.
func launchedPrograms(entrypoint string) []string {
	switch {
	case !strings.Contains(entrypoint, "PYTHONPATH="):
		return nil
	case keepsOrLocates.MatchString(entrypoint):
		return []string{"uv", "pixi"}
	default:
		return []string{"uv", "pixi", "python", "python3"}
	}
}

// addLaunchers keeps Mobula and "import ray" available to an entrypoint that sets PYTHONPATH, as in
// "PYTHONPATH=src uv run main.py". It writes the launchers into dir, and puts that directory first in PATH.
func (p python) addLaunchers(entrypoint, dir string, vars map[string]string) error {
	programs := launchedPrograms(entrypoint)
	if p.Supply == nil || programs == nil {
		return nil
	}
	script := "#!/bin/sh\nfirst=" + quote(p.Supply["PYTHONPATH"]) + "\nlast=" + quote(p.rayPath()) + launcher
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("create the launchers: %w", err)
	}
	for _, name := range programs {
		installed := slices.ContainsFunc(filepath.SplitList(vars["PATH"]), func(entry string) bool {
			_, err := os.Stat(filepath.Join(entry, name))
			return err == nil
		})
		if !installed {
			continue // The entrypoint may check for the program, and install it.
		}
		//nolint:gosec // The script must be executable, and only its owner may use it.
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700); err != nil {
			return fmt.Errorf("create the launchers: %w", err)
		}
	}
	prepend(vars, "PATH", dir)
	return nil
}

// quote returns a text as one word of the shell.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
