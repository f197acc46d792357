package agent

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestADiskIsFullBelowItsReserveOrWithoutInodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fs             unix.Statfs_t // in MiB
		member, server bool
	}{
		{unix.Statfs_t{}, false, false},
		{unix.Statfs_t{Blocks: 1 << 20, Bavail: 32}, false, false},
		{unix.Statfs_t{Blocks: 1 << 20, Bavail: 31}, true, true},
		{unix.Statfs_t{Blocks: 16, Bavail: 15}, false, true},
		{unix.Statfs_t{Blocks: 1000, Bavail: 900, Files: 10}, true, true},
	} {
		c.fs.Bsize = 1 << 20
		if member, server := diskLack(&c.fs, false), diskLack(&c.fs, true); (member != "") != c.member ||
			(server != "") != c.server {
			t.Errorf("%+v: %q and %q", c, member, server)
		}
	}
}

func TestOpenFilesAreCountedAgainstTheLimit(t *testing.T) {
	t.Parallel()
	if !lacksFiles(3) || lacksFiles(1<<20) { // The standard streams take the first three.
		t.Error("want a lack only for a limit of 3")
	}
}
