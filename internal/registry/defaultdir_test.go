package registry

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

func TestEachHostHasADefaultDirectoryAndOldDataIsStillUsed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, files, want string }{ // The host is "a". Each file "pid" is locked.
		{"nothing", "", "host-a"},
		{"only a cache of environments", "envs/x", "host-a"},
		{"data of an earlier version", "node host-b/node", ""},
		{"a running node of an earlier version", "node pid node.sock host-a/node", ""},
		{"such a node on another host", "node pid", "host-a"},
		{"old data that this host has used", "node host=a host-b/node", ""},
		{"old data that another host is using", "node host=b pid node.sock", "host-a"},
		{"old data of another host in a shared home", "node host=b host-c/node", "host-a"},
		{"old data of a machine that was renamed", "node host=b", ""},
		{"data in both places", "node host-a/node", "host-a"},
		{"a node that is starting", "node host-a/pid", "host-a"},
	} {
		old := shortDir(t)
		for file := range strings.FieldsSeq(c.files) {
			name, text, _ := strings.Cut(file, "=")
			if name == "node.sock" {
				start(t, old)
				continue
			}
			path := filepath.Join(old, name)
			err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600))
			if err == nil && filepath.Base(name) == "pid" {
				f, _ := os.Open(path)
				t.Cleanup(func() { _ = f.Close() })
				err = descriptor.Flock(f, syscall.LOCK_EX)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := defaultDirIn(old, "a"); got != filepath.Join(old, c.want) {
			t.Errorf("%s: got %s, want %q below %s", c.name, got, c.want, old)
		}
	}
}

func TestTheDefaultDirectoryIsShortEnoughForASocket(t *testing.T) {
	t.Parallel()
	for length := 20; length <= dirMax; length++ {
		if got := defaultDirIn("/"+strings.Repeat("d", length-1), strings.Repeat("h", 63)); len(got) > dirMax {
			t.Errorf("%s has %d bytes", got, len(got))
		}
	}
}
