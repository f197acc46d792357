package replica

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/controlplane"
	"github.com/mobula-dev/mobula/controlplane/boltlog"
	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/shard"
)

const (
	serverName = "server.json"
	// format is the version of the directory's layout. Format 1 had only shard 0, and no server.json.
	format = 2
	// readySuffix marks a complete directory that is about to replace the directory without the suffix.
	readySuffix = ".ready"
)

// serverFile is server.json.
type serverFile struct {
	Format int `json:"format"`
	// Server is a random id, so that a server that has lost its disk gets a new identity.
	Server string `json:"server"`
	// Cluster is empty until a server that joins has found its cluster.
	Cluster string `json:"cluster,omitempty"`
	// Joining says that the cluster has not accepted the server yet.
	Joining bool `json:"joining,omitempty"`
	// Shards counts the shard directories. A missing one must not be recreated, because the server would vote without
	// its log.
	Shards int `json:"shards"`
	// Peers are the other servers by id. The layout cannot be read before there is a majority.
	Peers map[string]peer.Known `json:"peers,omitempty"`
}

// directory is a server's directory, or its in-memory substitute.
type directory struct {
	path string
	lock *os.File // nil in memory.

	mu   sync.Mutex
	file serverFile // guarded by mu
}

// disk stores the shards of every server.
var disk = shard.NewDisk(boltlog.Open)

func shardDir(dir string, number int) string { return filepath.Join(dir, fmt.Sprint("shard-", number)) }

// openDirectory locks and reads a directory. An empty directory gets a new server, which joins or creates a cluster.
func openDirectory(cfg controlplane.Config, join bool) (*directory, error) {
	d := &directory{path: filepath.Clean(cfg.Dir)}
	if !cfg.InMemory {
		if err := finishNewCluster(d.path); err != nil {
			return nil, err
		}
		if err := os.MkdirAll(d.path, 0o700); err != nil {
			return nil, fmt.Errorf("create directory: %w", err)
		}
		var err error
		if d.lock, err = shard.Lock(d.path); err != nil {
			return nil, err
		}
		if d.file, err = readDirectory(d.path); err != nil {
			return nil, errors.Join(err, d.close())
		}
	}
	if d.file.Format != 0 {
		return d, nil
	}
	// The file of a cluster's first server is written with its first shard. A joining server writes it now, so that a
	// restart does not create a new cluster.
	joining := join && d.file.Server == ""
	d.file = serverFile{Format: format, Server: cmp.Or(d.file.Server, shard.RandomID())}
	if !joining {
		d.file.Cluster = shard.RandomID()
	} else if err := d.update(func(f *serverFile) { f.Joining = true }); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// readDirectory reads server.json, and checks that the shards exist. If the file is missing, the format is 0 and the
// server id comes from shard 0, if that exists.
func readDirectory(dir string) (serverFile, error) {
	f, err := readServerFile(dir)
	if errors.Is(err, fs.ErrNotExist) {
		f.Server, err = shard.ServerOf(shardDir(dir, 0), 0)
	}
	if err != nil {
		return f, err
	}
	for number := range f.Shards {
		switch server, err := shard.ServerOf(shardDir(dir, number), uint32(number)); {
		case err != nil:
			return f, err
		case server != f.Server:
			return f, &shard.CorruptError{
				Path: shardDir(dir, number), Err: errors.New("it is missing, or belongs to another server"),
			}
		}
	}
	return f, nil
}

func readServerFile(dir string) (serverFile, error) {
	path := filepath.Join(dir, serverName)
	data, err := os.ReadFile(path)
	if err != nil {
		return serverFile{}, err
	}
	return decodeServerFile(path, data)
}

func decodeServerFile(path string, data []byte) (f serverFile, err error) {
	switch err := json.Unmarshal(data, &f); {
	case err != nil:
		return serverFile{}, &shard.CorruptError{Path: path, Err: err}
	case f.Format > format:
		return serverFile{}, fmt.Errorf("%s has format %d, this build knows %d: run a newer mobula",
			path, f.Format, format)
	case f.Format != format || f.Server == "" || (f.Cluster == "" && !f.Joining) || f.Shards < 0 ||
		f.Shards > MaxShards:
		return serverFile{}, &shard.CorruptError{Path: path, Err: errors.New("it does not describe a server")}
	}
	return f, nil
}

func (d *directory) read() serverFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.file
}

// update changes the file durably. The function may replace the map of peers, but not change it.
func (d *directory) update(change func(*serverFile)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.file
	if change(&next); len(next.Peers) == 0 {
		next.Peers = nil
	}
	if d.lock != nil && !reflect.DeepEqual(next, d.file) {
		if err := shard.WriteJSON(d.path, serverName, next); err != nil {
			return err
		}
	}
	d.file = next
	return nil
}

func (d *directory) close() error {
	if d.lock == nil {
		return nil
	}
	return d.lock.Close()
}

// rememberPeers saves the addresses and the progress of the other servers.
func (s *Server) rememberPeers() {
	if err := s.dir.update(func(f *serverFile) { f.Peers = s.mesh.Known() }); err != nil {
		s.cfg.Logger.Warn("the addresses of the other servers were not saved", "error", err)
	}
}

func addresses(servers map[string]peer.Known) (sorted []string) {
	for _, k := range servers {
		sorted = append(sorted, k.Address)
	}
	slices.Sort(sorted)
	return sorted
}

// Peers returns the addresses of the other servers that a directory knows; nil if there are none, or if that cannot be
// read.
func Peers(dir string) []string {
	f, _ := readServerFile(dir)
	return addresses(f.Peers)
}

// SetAside renames the directory of a stopped server, and returns the new name. If the server is then opened with
// Network.Join and the same Network.Name, it replaces its former self and catches up from the other servers.
func SetAside(dir string) (string, error) {
	lock, err := shard.Lock(dir)
	if err != nil {
		return "", err
	}
	to, err := moveAside(filepath.Clean(dir))
	return to, errors.Join(err, lock.Close())
}

func moveAside(dir string) (string, error) {
	to := dir + ".until-" + time.Now().UTC().Format("20060102-150405.000")
	if err := os.Rename(dir, to); err != nil {
		return "", fmt.Errorf("set directory aside: %w", err)
	}
	return to, shard.SyncDir(filepath.Dir(dir))
}
