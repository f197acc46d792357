package raynode

import (
	"fmt"
	"os"
	"path/filepath"
)

// The variables with which Ray selects where a head stores its state. KubeRay sets them for gcsFaultToleranceOptions.
const (
	backendVariable = "RAY_gcs_storage"
	pathVariable    = "RAY_gcs_storage_path"
	redisVariable   = "RAY_REDIS_ADDRESS"
)

// storedName is the head's directory in the storage. The storage itself may be a volume that belongs to another user.
const storedName = "mobula-head"

// dataLink, in that directory, is a symbolic link to the directory of the files that need not outlive the machine.
const dataLink = "temporary"

// HeadStorage returns the directory in which the environment asks a head to keep its state. It is empty if the state is
// to stay in memory. Storage that Mobula cannot provide is an error, so that nobody relies on a head that forgets its
// state.
func HeadStorage() (string, error) {
	backend, path := os.Getenv(backendVariable), os.Getenv(pathVariable)
	switch {
	case backend == "redis" || os.Getenv(redisVariable) != "":
		return "", fmt.Errorf("a head cannot keep its state in Redis: unset %s, and set %s to a directory. "+
			`Under KubeRay, remove gcsFaultToleranceOptions, or give them "backend: rocksdb" for a volume`,
			redisVariable, pathVariable)
	case backend != "" && backend != "memory" && backend != "rocksdb":
		return "", fmt.Errorf("%s=%s: want memory or rocksdb", backendVariable, backend)
	case backend == "rocksdb" && path == "":
		return "", fmt.Errorf("%s=rocksdb needs a directory in %s", backendVariable, pathVariable)
	case backend == "memory" || path == "":
		return "", nil
	}
	return filepath.Abs(filepath.Join(path, storedName))
}

// OpenStorage creates the directory of HeadStorage if necessary. It returns a directory below parent, as NewDir does,
// for the logs and the spilled objects, which could fill a small volume. If that of the previous head still exists, it
// is used again.
func OpenStorage(dir, parent string) (dataDir string, err error) {
	// When Kubernetes mounts a volume for a pod with an fsGroup, it lets that group write to every directory. A node
	// refuses that.
	if err = os.MkdirAll(dir, 0o700); err == nil {
		err = os.Chmod(dir, 0o700) //nolint:gosec // It is a directory.
	}
	if err != nil {
		return "", fmt.Errorf("%s must be a directory to which user %d can write: %w", pathVariable, os.Geteuid(), err)
	}
	link := filepath.Join(dir, dataLink)
	if _, err := os.Stat(link); err == nil {
		return os.Readlink(link)
	}
	if dataDir, err = NewDir(parent); err != nil {
		return "", err
	}
	_ = os.Remove(link) // If a dangling link stays, the next call fails.
	return dataDir, os.Symlink(dataDir, link)
}
