package supervisor

import (
	"errors"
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

// toUserBase is the part of pixi's launcher that makes Python find the directory in $base. pixi activates its
// environment after the launcher has run, and a project may replace PYTHONPATH there.
const toUserBase = `
export MOBULA_USER_BASE="${MOBULA_USER_BASE-$PYTHONUSERBASE}" PYTHONUSERBASE="$base"`

// The minor versions of Python for which the user base has a directory.
const pythonMinorMin, pythonMinorMax = 11, 24

// keepsOrLocates matches an entrypoint that only extends PYTHONPATH, or that asks where a program is.
var keepsOrLocates = regexp.MustCompile(`\$\{?PYTHONPATH\b|\b(which|command -v|type -[pP]) `)

// launchedPrograms returns the programs that get a launcher. An entrypoint may derive other paths from the place of
// python, so python gets a launcher only if it would certainly lose Mobula's entries.
func launchedPrograms(entrypoint string) []string {
	switch {
	case !strings.Contains(entrypoint, "PYTHONPATH="):
		return []string{"pixi"}
	case keepsOrLocates.MatchString(entrypoint):
		return []string{"uv", "pixi"}
	default:
		return []string{"uv", "pixi", "python", "python3"}
	}
}

// addLaunchers keeps Mobula and "import ray" available to an entrypoint that sets PYTHONPATH, as in
// "PYTHONPATH=src uv run main.py", or whose project of pixi does. It writes the launchers into dir, and puts that
// directory first in PATH.
func (p python) addLaunchers(entrypoint, dir string, vars map[string]string) error {
	// The entrypoint may check for a missing program, and install it.
	programs := slices.DeleteFunc(launchedPrograms(entrypoint), func(name string) bool {
		return !slices.ContainsFunc(filepath.SplitList(vars["PATH"]), func(entry string) bool {
			_, err := os.Stat(filepath.Join(entry, name))
			return err == nil
		})
	})
	if p.Supply == nil || len(programs) == 0 {
		return nil
	}
	if err := p.writeLaunchers(dir, programs); err != nil {
		return fmt.Errorf("create the launchers: %w", err)
	}
	prepend(vars, "PATH", dir)
	return nil
}

func (p python) writeLaunchers(dir string, programs []string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	module := filepath.Join(p.Package, "_runtime_env", "_site", "restore_path.py")
	for _, name := range programs {
		script := "#!/bin/sh\nfirst=" + quote(p.Supply["PYTHONPATH"]) + "\nlast=" + quote(p.rayPath())
		if _, missing := os.Stat(module); name == "pixi" && missing == nil { // An earlier package lacks the module.
			base := filepath.Join(dir, "user-base")
			if err := writeUserBase(base, module); err != nil {
				return err
			}
			script += "\nbase=" + quote(base) + toUserBase
		}
		//nolint:gosec // The script must be executable, and only its owner may use it.
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script+launcher), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// writeUserBase creates a directory for PYTHONUSERBASE, from which Python imports a module as usercustomize.
func writeUserBase(base, module string) error {
	site := filepath.Join(base, "lib", "python", "site-packages")
	errs := []error{os.MkdirAll(site, 0o700), os.Symlink(module, filepath.Join(site, "usercustomize.py"))}
	for minor := pythonMinorMin; minor <= pythonMinorMax; minor++ {
		name := filepath.Join(base, "lib", fmt.Sprintf("python3.%d", minor))
		errs = append(errs, os.Symlink("python", name), os.Symlink("python", name+"t")) // t means free-threaded.
	}
	return errors.Join(errs...)
}

// quote returns a text as one word of the shell.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
