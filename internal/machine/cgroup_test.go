package machine

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestGroupsAreFoundFromTheInsideOut(t *testing.T) {
	t.Parallel()
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	root := fstest.MapFS{
		"proc/self/cgroup": file("5:cpu,cpuacct:/x\n1:name=systemd:/x\nnonsense\n0::/../a/b\n"),
		"n":                file("12\n"), "max": file("max\n"), "many": file("a 1\nab 2\nb x\n"),
	}
	want := []string{
		"sys/fs/cgroup/cpu/x", "sys/fs/cgroup/cpu", "sys/fs/cgroup/a/b", "sys/fs/cgroup/a", "sys/fs/cgroup",
	}
	if got := groupDirectories(root, "memory", "cpu"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if got := groupDirectories(fstest.MapFS{}); len(got) > 0 {
		t.Errorf("without groups got %q", got)
	}
	if n, ok := readNumber(root, "n"); !ok || n != 12 {
		t.Errorf("number is %d, %v", n, ok)
	}
	if _, ok := readNumber(root, "max"); ok {
		t.Error("max is a number")
	}
	if n, ok := readField(root, "many", "ab"); !ok || n != 2 {
		t.Errorf("field is %d, %v", n, ok)
	}
	for _, name := range []string{"b", "c"} {
		if _, ok := readField(root, "many", name); ok {
			t.Errorf("field %s is a number", name)
		}
	}
}

func TestThreadLimitIsTheLowestOfAllGroups(t *testing.T) {
	t.Parallel()
	for line, mount := range map[string]string{
		"0::/a/b/c\n": "sys/fs/cgroup", "8:pids:/a/b/c\n4:memory:/\n": "sys/fs/cgroup/pids",
	} {
		root := fstest.MapFS{
			"proc/self/cgroup": {Data: []byte(line)}, mount + "/a/b/c/pids.max": {Data: []byte("max\n")},
		}
		if limit, found := New(root, 1).ThreadLimit(); found {
			t.Errorf("%q without a limit: %d", line, limit)
		}
		root[mount+"/a/b/pids.max"], root[mount+"/a/pids.max"] = &fstest.MapFile{Data: []byte("500\n")},
			&fstest.MapFile{Data: []byte("100\n")}
		if limit, found := New(root, 1).ThreadLimit(); limit != 100 || !found {
			t.Errorf("%q: %d, %v; want 100", line, limit, found)
		}
	}
}
