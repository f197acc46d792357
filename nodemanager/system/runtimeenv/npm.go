package runtimeenv

import (
	_ "embed" // for go:embed
	"path/filepath"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// A TypeScript driver may send its project as a snapshot. Each node installs the project's packages from its lock file
// into a copy of the snapshot, and the job's Node.js workers start in that copy. The snapshot itself stays unchanged,
// because other nodes fetch it.

// installPackages is the Node.js program that creates the copy.
//
//go:embed npm.js
var installPackages string

// Snapshot returns the directory of the environment's working_dir.
func (r *Env) Snapshot() string { return strings.TrimPrefix(r.WorkingDir, "file://") }

// InstalledProject returns the directory of the project with its packages. It lies among the snapshots, which a node
// keeps on disk and deletes when it restarts. The dot keeps Python drivers from evicting it.
func (r *Env) InstalledProject() string {
	return filepath.Join(filepath.Dir(r.Snapshot()), artifact.InstalledDir, filepath.Base(r.Snapshot()))
}

// InstallWithNPM changes the spec of a Node.js worker into that of the process that installs the project's packages. It
// runs in dir.
func (r *Env) InstallWithNPM(spec *workerpool.Spec, dir string) {
	spec.Args = []string{spec.Path, "--input-type=commonjs", "-e", installPackages, r.Snapshot(), r.InstalledProject()}
	spec.Dir, spec.TakeoverTimeout = dir, r.timeout()
	delete(spec.Env, "NODE_OPTIONS") // It may load packages that are not installed yet.
}
