package interpreter

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// printing returns a Starter for which each interpreter in versions prints its version. Other interpreters are missing.
func printing(versions map[string]string) Starter {
	return func(cmd *exec.Cmd) (func() error, error) {
		version, exists := versions[cmd.Path]
		if !exists {
			return nil, os.ErrNotExist
		}
		_, err := io.WriteString(cmd.Stdout, version)
		return func() error { return nil }, err
	}
}

func TestTheDriversInterpreterIsPreferredIfItCanRunTheJob(t *testing.T) {
	t.Parallel()
	const driver = "/drivers/python"
	own := Own("3.12")[0]
	for name, c := range map[string]struct {
		versions   map[string]string
		anyVersion bool
		want       string
	}{
		"both fit":                       {map[string]string{driver: "3.12", own: "3.12"}, false, driver},
		"the driver's is missing":        {map[string]string{own: "3.12"}, false, own},
		"its path has another version":   {map[string]string{driver: "3.11", own: "3.12"}, false, own},
		"its path lacks the package":     {map[string]string{driver: "", own: "3.12"}, false, own},
		"the environment brings its own": {map[string]string{own: "3.11"}, true, own},
		"none fits":                      {map[string]string{own: "3.11"}, false, ""},
	} {
		choice := Choice{Driver: driver, Version: "3.12.1", AnyVersion: c.anyVersion}
		got, err := choice.Choose(t.Context(), printing(c.versions), os.Environ)
		if c.want != "" && (err != nil || got != c.want) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
		if c.want == "" && (err == nil || !strings.Contains(err.Error(), "3.12 ("+driver) ||
			!strings.Contains(err.Error(), own+" is Python 3.11")) {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}

func TestAnInterpreterOfUnknownVersionIsNotReplaced(t *testing.T) {
	t.Parallel()
	choice := Choice{Driver: "/drivers/python"}
	if got, err := choice.Choose(t.Context(), nil, os.Environ); err == nil {
		t.Errorf("got %q", got)
	}
}
