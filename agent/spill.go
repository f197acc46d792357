package agent

import (
	"cmp"
	"os"

	"github.com/mobula-dev/mobula/nodemanager/system/spill"
)

// SpillCandidates returns the directories of which a node without a SpillDir uses the first that is on a disk.
func SpillCandidates(dir, dataDir string) []string {
	return []string{cmp.Or(dataDir, dir), os.TempDir(), "/var/tmp"}
}

// spilling returns the spill directory and the limit on spilled bytes. An empty directory means that spilling is off.
func (a *Agent) spilling() (dir string, most uint64) {
	if a.cfg.SpillBytes != nil {
		if most = *a.cfg.SpillBytes; most == 0 {
			return "", 0
		}
	}
	if a.cfg.SpillDir != "" {
		return a.cfg.SpillDir, most
	}
	for _, dir := range SpillCandidates(a.cfg.Dir, a.cfg.DataDir) {
		if spill.OnDisk(dir) {
			return dir, most
		}
	}
	a.log.Info("spilling is off: no candidate directory is on a disk")
	return "", 0
}
