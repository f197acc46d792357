package autoscaler

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// The defaults of a file's time limits.
	defaultIdleTimeout, defaultStartTimeout, defaultCommandTimeout = time.Minute, 10 * time.Minute, time.Minute
	// fileBytesMax limits the size of a file.
	fileBytesMax = 1 << 20
	// The providers that a file may name.
	localKind, commandKind = "local", "command"
)

// Names, labels and resources become arguments of commands, so they may have only characters that mean nothing to a
// shell.
var (
	groupName    = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`)
	plainWord    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._/:-]{0,127}$`)
	memoryAmount = regexp.MustCompile(`^\d+(\.\d+)?(([KMGT]i|[kMGT])B)?$`)
	// goType matches where the YAML library names the types of this package in an error.
	goType = regexp.MustCompile(
		`field (\S+) not found in type [^\s;]+|into (autoscaler\.\w+|time\.Duration|\[\][^\s;]+|map\[[^\s;]+)`,
	)
)

// File is the content of a configuration file. docs/reference/autoscaler.md describes its keys.
type File struct {
	Provider       string         `yaml:"provider"`
	Launch         []string       `yaml:"launch"`
	Terminate      []string       `yaml:"terminate"`
	List           []string       `yaml:"list"`
	CommandTimeout *time.Duration `yaml:"command_timeout"`
	Program        string         `yaml:"program"`
	StateDir       string         `yaml:"state_dir"`
	NodeDir        string         `yaml:"node_dir"`
	MaxStarting    natural        `yaml:"max_starting"`
	Timeouts       timeouts       `yaml:",inline"`
	Groups         []*fileGroup   `yaml:"groups"`

	dir string // the file's directory, in which commands run
}

// timeouts are the keys that a group takes from the top of the file, unless it has its own.
type timeouts struct {
	Idle  *time.Duration `yaml:"idle_timeout"`
	Start *time.Duration `yaml:"start_timeout"`
}

// fileGroup is a node group in a File.
type fileGroup struct {
	Name      string             `yaml:"name"`
	Min       natural            `yaml:"min"`
	Max       *natural           `yaml:"max"`
	Priority  integer            `yaml:"priority"`
	CPUs      *float64           `yaml:"cpus"`
	GPUs      natural            `yaml:"gpus"`
	Memory    string             `yaml:"memory"`
	Resources map[string]float64 `yaml:"resources"`
	Labels    map[string]string  `yaml:"labels"`
	Flags     []string           `yaml:"flags"`
	Launch    []string           `yaml:"launch"`
	Timeouts  timeouts           `yaml:",inline"`

	declared decision.Group // set by check
}

// natural and integer are whole numbers in a File. For a plain integer type, the YAML library would read 0.5 as 0.
type (
	natural uint16
	integer int32
)

// UnmarshalYAML implements yaml.Unmarshaler.
func (c *natural) UnmarshalYAML(node *yaml.Node) error {
	n, err := decodeWhole(node, 0, math.MaxUint16)
	*c = natural(n)
	return err
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (i *integer) UnmarshalYAML(node *yaml.Node) error {
	n, err := decodeWhole(node, math.MinInt32, math.MaxInt32)
	*i = integer(n)
	return err
}

func decodeWhole(node *yaml.Node, least, most float64) (float64, error) {
	var n float64
	if node.Decode(&n) != nil || n != math.Trunc(n) || n < least || n > most {
		return 0, fmt.Errorf("line %d: %.40q: want a whole number from %.0f to %.0f", node.Line,
			node.Value, least, most)
	}
	return n, nil
}

// ReadFile reads and validates a configuration file, and fills in its defaults.
func ReadFile(path string) (*File, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(in, fileBytesMax+1))
	if err := errors.Join(err, in.Close()); err != nil {
		return nil, err
	}
	f, err := parseFile(text, absolute)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// parseFile parses the text of the file at an absolute path.
func parseFile(text []byte, path string) (*File, error) {
	if len(text) > fileBytesMax {
		return nil, errors.New("the file is larger than 1 MiB")
	}
	f, decoder := &File{dir: filepath.Dir(path)}, yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(f); err != nil && !errors.Is(err, io.EOF) {
		return nil, plainYAMLError(err)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("the file has more than one YAML document")
	}
	if f.StateDir = cmp.Or(f.StateDir, path+".state"); !filepath.IsAbs(f.StateDir) {
		f.StateDir = filepath.Join(f.dir, f.StateDir)
	}
	if err := f.check(); err != nil {
		return nil, err
	}
	return f, nil
}

// plainYAMLError replaces the names of Go types in an error.
func plainYAMLError(err error) error {
	wrong, ok := errors.AsType[*yaml.TypeError](err)
	if !ok {
		return err
	}
	return errors.New(goType.ReplaceAllStringFunc(strings.Join(wrong.Errors, "; "), func(match string) string {
		switch m := goType.FindStringSubmatch(match); {
		case m[1] != "":
			return "unknown key " + m[1]
		case m[2] == "time.Duration":
			return "into a duration such as 90s or 10m"
		case strings.HasPrefix(m[2], "[]"):
			return "into a list"
		default:
			return "into a mapping"
		}
	}))
}

func (f *File) check() error {
	switch {
	case f.Provider != localKind && f.Provider != commandKind:
		return fmt.Errorf("provider %q: want local or command", f.Provider)
	case f.Provider == localKind && (f.Launch != nil || f.Terminate != nil || f.List != nil || f.CommandTimeout != nil):
		return errors.New("launch, terminate, list and command_timeout are keys of the command provider")
	case f.NodeDir != "" && !filepath.IsAbs(f.NodeDir):
		return fmt.Errorf("node_dir %q: want an absolute path", f.NodeDir)
	case len(f.Groups) == 0 || len(f.Groups) > groupsShown:
		return fmt.Errorf("groups: want 1 to %d node groups", groupsShown)
	}
	f.CommandTimeout = cmp.Or(f.CommandTimeout, new(defaultCommandTimeout))
	if err := cmp.Or(checkTimeout("command_timeout", f.CommandTimeout), f.Timeouts.check()); err != nil {
		return err
	}
	if f.Provider == commandKind {
		if err := cmp.Or(checkCommand("terminate", f.Terminate, "name", "group"), f.checkList()); err != nil {
			return err
		}
	}
	for i, g := range f.Groups {
		if g == nil || !groupName.MatchString(g.Name) {
			return fmt.Errorf("group %d: want a name of at most 32 lower-case letters, digits and inner hyphens", i+1)
		}
		if f.group(g.Name) != g {
			return fmt.Errorf("two groups have the name %s", g.Name)
		}
		if err := g.check(f); err != nil {
			return fmt.Errorf("group %s: %w", g.Name, err)
		}
	}
	return nil
}

func (f *File) checkList() error {
	if f.List == nil {
		return nil
	}
	return checkCommand("list", f.List)
}

// group returns the first group with a name, or nil.
func (f *File) group(name string) *fileGroup {
	if i := slices.IndexFunc(f.Groups, func(g *fileGroup) bool { return g != nil && g.Name == name }); i >= 0 {
		return f.Groups[i]
	}
	return nil
}

func (t timeouts) check() error {
	return cmp.Or(checkTimeout("idle_timeout", t.Idle), checkTimeout("start_timeout", t.Start))
}

func checkTimeout(key string, d *time.Duration) error {
	if d != nil && *d < time.Second {
		return fmt.Errorf("%s %v: want at least 1s", key, *d)
	}
	return nil
}

// check validates a group, and sets what it declares.
func (g *fileGroup) check(f *File) error {
	switch {
	case g.Max == nil || *g.Max > nodesMax:
		return fmt.Errorf("max: want the greatest number of nodes, at most %d", nodesMax)
	case g.Min > *g.Max:
		return fmt.Errorf("min %d: want 0 to max, which is %d", g.Min, *g.Max)
	case f.Provider == localKind && g.Launch != nil:
		return errors.New("launch is a key of the command provider")
	}
	resources, err := g.resources()
	if err := cmp.Or(err, g.Timeouts.check(), g.checkLabels(), g.checkFlags(), g.checkLaunch(f)); err != nil {
		return err
	}
	g.declared = decision.Group{
		Name:         g.Name,
		Min:          int(g.Min),
		Max:          int(*g.Max),
		Priority:     int(g.Priority),
		Resources:    resources,
		Labels:       memberLabels(g.Name, g.Labels),
		IdleTimeout:  int64(*cmp.Or(g.Timeouts.Idle, f.Timeouts.Idle, new(defaultIdleTimeout))),
		StartTimeout: int64(*cmp.Or(g.Timeouts.Start, f.Timeouts.Start, new(defaultStartTimeout))),
	}
	return nil
}

// memberLabels returns the labels that every node of a group has.
func memberLabels(group string, own map[string]string) map[string]string {
	labels := map[string]string{roleLabel: "member", groupLabel: group}
	maps.Copy(labels, own)
	return labels
}

func (g *fileGroup) resources() (decision.Resources, error) {
	if g.CPUs == nil {
		return nil, errors.New("cpus: want the number of CPUs of a node")
	}
	amounts := map[string]float64{"CPU": *g.CPUs, "GPU": float64(g.GPUs), "memory": 0}
	if g.Memory != "" {
		size, err := parseQuantity(strings.TrimSuffix(g.Memory, "B"))
		if err != nil || !memoryAmount.MatchString(g.Memory) || size < 1<<20 {
			return nil, fmt.Errorf("memory %q: want a size of at least 1MiB, such as 16GiB", g.Memory)
		}
		amounts["memory"] = size
	}
	for _, name := range slices.Sorted(maps.Keys(g.Resources)) {
		if _, builtIn := amounts[name]; builtIn || name == "object_store_memory" {
			return nil, fmt.Errorf("resources: %s is not a custom resource; use the keys cpus, gpus and memory", name)
		}
		if !plainWord.MatchString(name) {
			return nil, fmt.Errorf("resource %q: want a name of letters, digits and ._/:-", name)
		}
		amounts[name] = g.Resources[name]
	}
	return unitsOf(amounts)
}

func (g *fileGroup) checkLabels() error {
	for _, name := range slices.Sorted(maps.Keys(g.Labels)) {
		if !plainWord.MatchString(name) || !plainWord.MatchString(g.Labels[name]) {
			return fmt.Errorf("label %q: want a name and a value of letters, digits and ._/:-", name)
		}
		if slices.Contains([]string{instanceLabel, groupLabel, roleLabel}, name) {
			return fmt.Errorf("label %s is set by the autoscaler", name)
		}
	}
	return nil
}

// checkFlags refuses the flags of "mobula join" that would make a node differ from its group, or that the autoscaler
// cannot manage.
func (g *fileGroup) checkFlags() error {
	refused := []string{
		"--control", "--cpus", "--detach", "--dir", "--gpus", "--labels", "--memory", "--num-cpus", "--num-gpus",
		"--rejoin-timeout", "--resource", "--token",
	}
	for _, flag := range g.Flags {
		name, _, _ := strings.Cut(flag, "=")
		if !strings.HasPrefix(name, "--") {
			return fmt.Errorf("flags: %q: want --name or --name=value", flag)
		}
		if slices.Contains(refused, name) {
			return fmt.Errorf("flags: %s is not allowed, because the autoscaler decides it", name)
		}
	}
	return nil
}

func (g *fileGroup) checkLaunch(f *File) error {
	if f.Provider != commandKind {
		return nil
	}
	if g.Launch == nil {
		g.Launch = f.Launch
	}
	if g.Memory == "" {
		return checkCommand("launch", g.Launch, "join", "name", "group", "cpus", "gpus")
	}
	return checkCommand("launch", g.Launch, "join", "name", "group", "cpus", "gpus", "memory_mib")
}

// Open returns the provider that the file describes. It holds the state directory until it is closed. dial must connect
// to a server of the cluster, which creates the tokens with which nodes join.
func (f *File) Open(dial Dial) (Provider, io.Closer, error) {
	program, err := os.Executable()
	if err != nil && f.Program == "" {
		return nil, nil, fmt.Errorf("find this program: %w; name it with the key program", err)
	}
	l, err := openLedger(f.StateDir, f.Provider)
	if err != nil {
		return nil, nil, err
	}
	base := &launcher{file: f, ledger: l, program: cmp.Or(f.Program, program), tickets: &tickets{dial: dial}}
	if f.Provider == localKind {
		return &localProvider{launcher: base, children: make(map[string]*os.Process)}, l, nil
	}
	p := &commandProvider{launcher: base}
	return p, p, nil
}
