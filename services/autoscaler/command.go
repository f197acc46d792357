package autoscaler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// commandInterval is the pause between rounds.
	commandInterval = time.Second
	// listPause is the least time between two runs of the list command, which may load a shared scheduler.
	listPause = 10 * time.Second
	// listLag is how long a new instance may be missing from the output of the list command.
	listLag = 30 * time.Second
	// listBytesMax limits that output.
	listBytesMax = 16 << 20
	// loopbackNotice is how long after a launch the status says that the servers are on loopback. The instances may be
	// local containers.
	loopbackNotice = 10 * time.Minute
)

var (
	// placeholder matches "{name}", and also a shell's "${name}", which is left alone.
	placeholder = regexp.MustCompile(`\$?\{[a-z_]+\}`)
	// shellWord matches a word that needs no quotes.
	shellWord = regexp.MustCompile(`^[A-Za-z0-9._/:=,-]+$`)
)

// commandProvider runs the user's commands to launch, terminate and list instances. No shell is involved unless a
// command names one.
type commandProvider struct {
	*launcher

	listing listing
}

// Close stops the list command, and releases the state directory.
func (p *commandProvider) Close() error {
	p.listing.stop()
	return p.ledger.Close()
}

// checkCommand validates the command under a key. It may have some placeholders, and must have the first of them.
func checkCommand(key string, args []string, allowed ...string) error {
	if len(args) == 0 || args[0] == "" {
		return fmt.Errorf("%s: want a list with a program and its arguments", key)
	}
	used := placeholder.FindAllString(strings.Join(args, " "), -1)
	for _, word := range used {
		if !strings.HasPrefix(word, "$") && !slices.Contains(allowed, strings.Trim(word, "{}")) {
			return fmt.Errorf("%s: %s has no value here; the placeholders are %v", key, word, allowed)
		}
	}
	if len(allowed) > 0 && !slices.Contains(used, "{"+allowed[0]+"}") {
		return fmt.Errorf("%s: the command must have the placeholder {%s}", key, allowed[0])
	}
	return nil
}

// expand replaces the placeholders in a command. It does not look for placeholders in their values.
func expand(args []string, values map[string]string) []string {
	expanded := make([]string, len(args))
	for i, arg := range args {
		expanded[i] = placeholder.ReplaceAllStringFunc(arg, func(word string) string {
			if strings.HasPrefix(word, "$") {
				return word
			}
			return values[strings.Trim(word, "{}")]
		})
	}
	return expanded
}

// shellLine returns a command as a line for a POSIX shell.
func shellLine(args []string) string {
	words := slices.Clone(args)
	for i, word := range words {
		if !shellWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// Describe implements Provider.
func (p *commandProvider) Describe() Description { return p.describe(commandInterval) }

// List implements Provider. If the list command fails, the instances count as present.
func (p *commandProvider) List(ctx context.Context) (Inventory, error) {
	if p.file.List != nil && len(p.ledger.entries()) > 0 {
		p.listing.refresh(ctx, func(ctx context.Context) (string, error) { return p.run(ctx, p.file.List) })
	}
	inventory := p.inventory(func(e entry) string {
		if p.listing.isAbsent(e) {
			return "the list command no longer prints it"
		}
		return ""
	})
	if len(inventory.Instances) > 0 {
		inventory.Problems = p.listing.problems()
	}
	isNew := func(e entry) bool { return time.Since(e.Launched) < loopbackNotice }
	if servers := p.tickets.last().servers; onLoopback(servers) && slices.ContainsFunc(p.ledger.entries(), isNew) {
		inventory.Problems = append(inventory.Problems, "instances on other machines cannot join "+servers+
			": if you have such instances, give the server another --listen")
	}
	return inventory, nil
}

// onLoopback reports whether all of some comma-separated addresses can be reached only from this machine.
func onLoopback(addresses string) bool {
	return !slices.ContainsFunc(strings.Split(addresses, ","), func(address string) bool {
		host, _, _ := net.SplitHostPort(address) // After an error, host is empty.
		return host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
}

// Launch implements Provider.
func (p *commandProvider) Launch(ctx context.Context, group string, count int) error {
	return p.launch(ctx, group, count, cmp.Or(p.file.NodeDir, "/tmp"), func(e *entry, g *fileGroup, t ticket) error {
		_, err := p.run(ctx, expand(g.Launch, map[string]string{
			"name":       e.Name,
			"group":      g.Name,
			"cpus":       formatNumber(math.Ceil(*g.CPUs)),
			"gpus":       strconv.Itoa(int(g.GPUs)),
			"memory_mib": formatNumber(math.Ceil(float64(g.declared.Resources["memory"]) / (1 << 20))),
			"join":       shellLine(p.joinCommand(e, g, t)),
		}), tokenVariable+"="+t.token)
		return err
	})
}

// Terminate implements Provider.
func (p *commandProvider) Terminate(ctx context.Context, instance decision.Instance) error {
	e, known := p.ledger.find(instance.Name)
	if !known {
		return nil
	}
	if _, err := p.run(ctx,
		expand(p.file.Terminate, map[string]string{"name": e.Name, "group": e.Group})); err != nil &&
		!p.listing.isAbsent(e) {
		return err
	}
	return p.ledger.replace(e.Name)
}

// run runs a command within the time limit, and returns its standard output. The output goes to files, because a pipe
// would stay open in any process that the command leaves running.
func (p *commandProvider) run(ctx context.Context, args []string, env ...string) (output string, err error) {
	var files [2]*os.File
	for i := range files {
		if files[i], err = os.CreateTemp(p.ledger.dir, "output"); err != nil {
			return "", err
		}
		defer files[i].Close() //nolint:errcheck,gocritic // It is only read, and there are two.
		if err := os.Remove(files[i].Name()); err != nil {
			return "", err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, *p.file.CommandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = p.file.dir, append(os.Environ(), env...), files[0], files[1]
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); err != nil {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			err = fmt.Errorf("it was killed after %v", *p.file.CommandTimeout)
		}
		return "", fmt.Errorf("%s: %w%s", args[0], err, cmp.Or(tailOf(files[1]), tailOf(files[0])))
	}
	text, err := io.ReadAll(io.NewSectionReader(files[0], 0, listBytesMax+1))
	if len(text) > listBytesMax {
		return "", fmt.Errorf("%s has printed more than 16 MiB", args[0])
	}
	return string(text), err
}
