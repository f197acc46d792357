package deploy

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const systemdDir = "../../deploy/systemd"

var units = []string{"mobula-server.service", "mobula-member.service"}

// assignments returns the lines "name=value" of a unit or an environment file.
func assignments(text string) map[string]string {
	values := make(map[string]string)
	for _, line := range regexp.MustCompile(`(?m)^(\w+)=(.*)$`).FindAllStringSubmatch(text, -1) {
		values[line[1]] = strings.Trim(line[2], `"`)
	}
	return values
}

// service is a unit on a machine whose /var/lib is a temporary directory.
type service struct {
	args, env []string
	dir       string // of the node
}

// newService expands a unit's command line as systemd does. settings are the lines that the user has changed in the
// environment file.
func newService(t *testing.T, name string, settings map[string]string) service {
	t.Helper()
	unit, file := assignments(readFile(t, systemdDir, name)), readFile(t, systemdDir, "mobula.env")
	variables := assignments(strings.ReplaceAll(unit["Environment"], " ", "\n"))
	maps.Copy(variables, assignments(file))
	for name, value := range settings {
		if !strings.Contains(file, "\n#"+name+"=") {
			t.Fatalf("mobula.env has no line for %s", name)
		}
		variables[name] = value
	}
	variables["MOBULA_LISTEN"], variables["MOBULA_FLAGS"] = anyPort, variables["MOBULA_FLAGS"]+" "+smallNode
	home := newHome(t)
	s := service{
		args: []string{binary}, env: environment(home), dir: filepath.Join(home, unit["StateDirectory"], "node"),
	}
	for name, value := range variables {
		s.env = append(s.env, name+"="+value)
	}
	for _, word := range strings.Fields(strings.ReplaceAll(unit["ExecStart"], "%S", home))[1:] {
		if value := os.Expand(word, func(name string) string { return variables[name] }); strings.HasPrefix(word,
			"${") {
			s.args = append(s.args, value)
		} else {
			s.args = append(s.args, strings.Fields(value)...)
		}
	}
	return s
}

// start runs the command line, and waits until the node is ready.
func (s service) start(t *testing.T) *process {
	t.Helper()
	p := start(t, s.env, s.args...)
	p.awaitLog(t, "node is ready")
	return p
}

// awaitLog waits until the process has logged a text that matches a pattern, and returns the submatches.
func (p *process) awaitLog(t *testing.T, pattern string) (match []string) {
	t.Helper()
	wait.Within(waitLimit).UntilNoError(t, func() error {
		if match = regexp.MustCompile(pattern).FindStringSubmatch(readFile(t, p.logPath)); match == nil {
			return fmt.Errorf("%v has not logged %q", p.cmd.Args, pattern)
		}
		return nil
	})
	return match
}

func TestCommandLinesOfTheUnitsFormAClusterAndDrainOnStop(t *testing.T) {
	t.Parallel()
	first := newService(t, "mobula-server.service", nil)
	server := first.start(t)
	ask := func(args ...string) string {
		return must(t, first.env, slices.Concat([]string{binary}, args, []string{"--address", "auto"})...)
	}
	await := func(pattern string, count int, args ...string) {
		t.Helper()
		wait.Within(waitLimit).UntilNoError(t, func() error {
			if out := ask(args...); len(regexp.MustCompile(pattern).FindAllString(out, -1)) != count {
				return fmt.Errorf("%v does not have %s %d times:\n%s", args, pattern, count, out)
			}
			return nil
		})
	}
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(ask("token", "create"))
	token := strings.TrimSpace(readFile(t, first.dir, "join-token"))

	member := newService(t, "mobula-member.service",
		map[string]string{"MOBULA_SERVERS": address, "MOBULA_JOIN_TOKEN": token})
	stopped := member.start(t)
	await(`\balive\b`, 2, "list", "nodes")
	if err := stopped.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	stopped.awaitLog(t, `(?s)draining the node.*node is stopping`)
	if err := stopped.wait(); err != nil || strings.Contains(readFile(t, stopped.logPath), "cannot be drained") {
		t.Errorf("the member was not drained: %v", err)
	}
	await(`\balive\b`, 1, "list", "nodes")
	member.start(t)
	await(`\balive\b`, 2, "list", "nodes")

	newService(t, "mobula-server.service", map[string]string{
		"MOBULA_COMMAND": "join " + address + " --control", "MOBULA_JOIN_TOKEN": token,
	}).start(t)
	await(`\bvoting\b`, 2, "controlplane", "servers")
	if strings.Contains(readFile(t, server.logPath), token) {
		t.Error("the journal would have the join token")
	}
}

func TestUnitsLetADrainFinish(t *testing.T) {
	t.Parallel()
	for _, name := range units {
		unit := assignments(readFile(t, systemdDir, name))
		args := strings.Fields(unit["ExecStart"])
		drain, _ := time.ParseDuration(args[slices.Index(args, "--drain-timeout")+1])
		stop, _ := time.ParseDuration(unit["TimeoutStopSec"])
		if drain <= 0 || stop < drain+10*time.Second || unit["KillMode"] != "mixed" {
			t.Errorf("%s drains for %v, is killed after %v, and has KillMode=%s", name, drain, stop, unit["KillMode"])
		}
	}
}

func TestUnitsLetNCCLLockMemory(t *testing.T) {
	t.Parallel()
	for _, name := range units {
		if limit := assignments(readFile(t, systemdDir, name))["LimitMEMLOCK"]; limit != "infinity" {
			t.Errorf("%s has LimitMEMLOCK=%s", name, limit)
		}
	}
}

func TestSystemdAcceptsTheUnitsAndTheUser(t *testing.T) {
	t.Parallel()
	analyze, root := tool(t, "systemd-analyze"), t.TempDir()
	// The programs need their private libraries, and whichever other libraries this machine lacks.
	libraries, _ := filepath.Glob(filepath.Join(*tools, "usr", "lib", "*-linux-gnu*")) // The pattern is valid.
	for _, dir := range libraries {
		libraries = append(libraries, filepath.Join(dir, "systemd"))
	}
	env := append(environment(t.TempDir()), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
	program := filepath.Join(root, "usr", "local", "bin", "mobula")
	writeFile(t, program, "#!/bin/sh\n")
	if err := os.Chmod(program, 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(root, "etc", "sysusers.d", "mobula.conf"), readFile(t, systemdDir, "mobula.sysusers"))
	writeFile(t, filepath.Join(root, "etc", "systemd", "system", "sysinit.target"),
		"[Unit]\nDescription=What every service requires\n")
	for _, name := range units {
		writeFile(t, filepath.Join(root, "etc", "systemd", "system", name), readFile(t, systemdDir, name))
	}
	// A wrong line is only a warning.
	if out := must(t, env, slices.Concat([]string{analyze, "verify", "--root", root}, units)...); out != "" {
		t.Error(out)
	}
	sysusers, _ := filepath.Glob(filepath.Join(*tools, "*bin", "systemd-sysusers")) // Debian 12 has it in /bin.
	sysusers = append(sysusers, tool(t, "systemd-sysusers"))
	if out := must(t, env, sysusers[0], "--root", root, "--dry-run"); !strings.Contains(out, "Creating user 'mobula'") {
		t.Error(out)
	}
}
