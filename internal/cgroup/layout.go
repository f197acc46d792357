package cgroup

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
)

// The names of a node's directory and of the groups in it.
const (
	topPrefix   = "mobula-node-"
	nodeName    = "node"
	othersName  = "others"
	workersName = "workers"
)

// layout says where the groups of a node are. The directories need not exist.
type layout struct {
	Way Way
	// Memory and CPU are the node's directories in the hierarchies of those controllers. In version 2, they are equal.
	// CPU is empty without isolation, and without that controller.
	Memory, CPU string
	// Home is the group to which the node returns.
	Home string
}

// newLayout chooses a layout from the texts of /proc/self/cgroup and /proc/self/mountinfo.
func newLayout(cfg Config, groups, mounts string) (layout, error) {
	name := topPrefix + rand.Text()[:12]
	if memory := ownGroup("memory", groups, mounts); memory != "" && cfg.Path == "" {
		l := layout{Way: Version1, Memory: filepath.Join(memory, name)}
		if !cfg.Isolate {
			return l, nil
		}
		if l.Home = ownGroup("cpu", groups, mounts); l.Home == "" {
			return layout{}, errors.New("the controller cpu is not mounted")
		}
		l.CPU = filepath.Join(l.Home, name)
		return l, nil
	}
	home := ownGroup("", groups, mounts)
	if home == "" {
		return layout{}, errors.New("no control group of version 2 that contains this process is mounted")
	}
	l := layout{Way: Version2, Memory: filepath.Join(home, name), Home: home}
	if cfg.Path != "" {
		l.Memory = filepath.Join(cfg.Path, name)
	}
	if cfg.Isolate {
		l.CPU = l.Memory
	}
	return l, nil
}

// besideOtherNode returns the layout that the node would have if no other node had moved it into a group "others".
func (l layout) besideOtherNode() layout {
	top := filepath.Dir(l.Home)
	if filepath.Base(l.Home) != othersName || !strings.HasPrefix(filepath.Base(top), topPrefix) {
		return l
	}
	if filepath.Dir(l.Memory) == l.Home {
		l.Memory = filepath.Join(filepath.Dir(top), filepath.Base(l.Memory))
	}
	if l.CPU != "" {
		l.CPU = l.Memory
	}
	l.Home = filepath.Dir(top)
	return l
}

// ownGroup returns the directory of this process's group for a controller of version 1, or in version 2 if controller
// is empty. It returns "" if no mount shows that group.
func ownGroup(controller, groups, mounts string) (dir string) {
	has := func(list string) bool { return slices.Contains(strings.Split(list, ","), controller) }
	own := ""
	for line := range strings.Lines(groups) {
		// The format is "0::/path" in version 2, and "4:memory:/path" in version 1.
		if f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); len(f) == 3 && has(f[1]) {
			own = f[2]
		}
	}
	// A path with ".." is outside this process's namespace.
	if !filepath.IsAbs(own) || filepath.Clean(own) != own {
		return ""
	}
	for line := range strings.Lines(mounts) {
		// The format is "id parent device root directory … - type source options".
		head, tail, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(head), strings.Fields(tail)
		if len(mount) < 5 || len(system) < 3 {
			continue
		}
		matches := system[0] == "cgroup2" && controller == "" || system[0] == "cgroup" && has(system[2])
		// In a container, the root of the mount is the container's group.
		if below, err := filepath.Rel(unescape(mount[3]), own); matches && err == nil && filepath.IsLocal(below) {
			dir = filepath.Join(unescape(mount[4]), below)
		}
	}
	return dir
}

// unescape decodes a path of /proc/self/mountinfo.
func unescape(path string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(path)
}

// tops returns the node's directories.
func (l layout) tops() []string {
	if l.CPU == "" || l.CPU == l.Memory {
		return []string{l.Memory}
	}
	return []string{l.Memory, l.CPU}
}

// workerDirs returns the directories of a worker's group. The first has the memory controller, and the last has the CPU
// controller if the node has isolation.
func (l layout) workerDirs(name string) []string {
	dirs := l.tops()
	for i, top := range dirs {
		dirs[i] = filepath.Join(top, workersName, name)
	}
	return dirs
}

func (l layout) version() version {
	if l.Way == Version1 {
		return version1{l}
	}
	return version2{l}
}

// excludeOtherNodes keeps the nodes of one group from creating or removing their directories at the same time, because
// they pass processes to each other. The caller must call the result.
func (l layout) excludeOtherNodes() (release func()) {
	if l.Way != Version2 {
		return func() {}
	}
	return awaitLock(filepath.Dir(l.Memory))
}

// remove removes the node's directories, if they exist.
func (l layout) remove() error {
	var errs []error
	for _, top := range l.tops() {
		errs = append(errs, killAndRemove(filepath.Join(top, workersName)))
	}
	defer l.excludeOtherNodes()()
	errs = append(errs, l.version().leave())
	for _, top := range l.tops() {
		errs = append(errs, removeEmpty(top))
	}
	return errors.Join(errs...)
}

// CleanUp removes the groups of a node whose workers have exited. text is the result of Groups.Layout.
func CleanUp(text string) error {
	if text == "" {
		return nil
	}
	var l layout
	if err := json.Unmarshal([]byte(text), &l); err != nil {
		return err
	}
	return l.remove()
}
