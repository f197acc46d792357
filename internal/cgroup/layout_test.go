package cgroup

import (
	"path/filepath"
	"testing"
)

const (
	mounts1 = `30 25 0:26 / /sys/fs/cgroup/cpu,cpuacct rw shared:1 - cgroup cgroup rw,cpu,cpuacct
31 25 0:27 / /sys/fs/cgroup/cpuset rw - cgroup cgroup rw,cpuset
32 25 0:28 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
33 25 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
`
	groups1 = "4:memory:/a/b\n3:cpuset:/x\n2:cpu,cpuacct:/c\n0::/u\n"
	mounts2 = "33 25 0:29 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n"
)

func TestTheGroupsOfANodeAreBelowItsOwnGroup(t *testing.T) {
	t.Parallel()
	isolate := Config{Isolate: true}
	for _, c := range []struct {
		name           string
		cfg            Config
		groups, mounts string
		way            Way // "" if there is no place
		memory, cpu    string
	}{
		{"version 1 needs no CPUs for limits", Config{}, groups1, mounts1, Version1, "/sys/fs/cgroup/memory/a/b", "."},
		{"version 1", isolate, groups1, mounts1, Version1, "/sys/fs/cgroup/memory/a/b", "/sys/fs/cgroup/cpu,cpuacct/c"},
		{"version 2", isolate, "0::/unit\n", mounts2, Version2, "/sys/fs/cgroup/unit", "/sys/fs/cgroup/unit"},
		{"a path", Config{Isolate: true, Path: "/p"}, "0::/\n", mounts2, Version2, "/p", "/p"},
		{
			"a container whose mount begins at its group", Config{}, "4:memory:/docker/1/in\n",
			`32 25 0:28 /docker/1 /my\040groups rw - cgroup cgroup rw,memory`, Version1, "/my groups/in", ".",
		},
		{
			"a mount of another group", Config{}, "4:memory:/docker/12\n",
			"32 25 0:28 /docker/1 /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory", "", ".", ".",
		},
		{"a group outside the namespace", Config{}, "0::/../other\n", mounts2, "", ".", "."},
		{"version 1 without CPUs", isolate, "4:memory:/\n", mounts1, "", ".", "."},
		{"no mount", Config{}, "0::/\n", "", "", ".", "."},
		{"malformed files", Config{}, "garbage\n0::\n", "garbage - \n", "", ".", "."},
	} {
		l, err := newLayout(c.cfg, c.groups, c.mounts)
		if l.Way != c.way || (err != nil) != (c.way == "") || filepath.Dir(l.Memory) != c.memory ||
			filepath.Dir(l.CPU) != c.cpu {
			t.Errorf("%s: the layout is %+v, %v", c.name, l, err)
		}
	}
}

func TestWithoutIsolationOnlyALimitedWorkerHasAGroup(t *testing.T) {
	t.Parallel()
	groups := new(tree)
	if groups.New(0) != nil || groups.New(1) == nil {
		t.Error("the wrong worker has a group")
	}
}

func TestOnlyANodeAmongTheOthersOfAnotherNodeGoesBesideIt(t *testing.T) {
	t.Parallel()
	const unit, other = "/sys/fs/cgroup/unit", "/mobula-node-A"
	for _, c := range []struct{ own, path, base, home string }{
		{other + "/others", "", unit, unit},
		{other + "/others", "/p", "/p", unit},
		{other + "/workers/1", "", unit + other + "/workers/1", unit + other + "/workers/1"},
		{"/others", "", unit + "/others", unit + "/others"},
	} {
		l, err := newLayout(Config{Isolate: true, Path: c.path}, "0::/unit"+c.own+"\n", mounts2)
		if l = l.besideOtherNode(); err != nil || filepath.Dir(l.Memory) != c.base || l.CPU != l.Memory ||
			l.Home != c.home {
			t.Errorf("in %s, the layout is %+v, %v", c.own, l, err)
		}
	}
}
