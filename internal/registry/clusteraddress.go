package registry

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// clusterAddressName is the file in a node's directory that has the result of ClusterAddress. The Python client reads
// it too.
const clusterAddressName = "cluster-address"

// ClusterAddress returns the HOST:PORT of a server of the cluster of the node in a directory. Unlike the directory,
// that address lets Find return a node on every machine of the cluster. It is empty if the node is in no cluster, or
// not in the registry.
func ClusterAddress(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, clusterAddressName)) // Without the file, the caller uses the directory.
	return string(text)
}

// writeClusterAddress replaces the file of ClusterAddress atomically, or removes it if there is no server.
func writeClusterAddress(dir string, servers []string) error {
	path := filepath.Join(dir, clusterAddressName)
	if len(servers) > 0 {
		return replaceFile(path, []byte(servers[0]))
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
