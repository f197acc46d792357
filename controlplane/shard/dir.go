package shard

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

const (
	identityFile = "shard.json"
	// newLogFile is the log until the first configuration is in it, so that a start that was cut off leaves no log
	// behind.
	newLogFile = "raft.db.new"
	// formatAlone is the format of a directory that only ever had a shard that is alone.
	formatAlone = 1
	// formatReplica is that of a replica. Its files are the same, but builds that know only the first would misread
	// what they may hold: other voters, fewer slots, a snapshot without a log.
	formatReplica = 2
)

// identity is shard.json: what the directory belongs to. It is written after the log exists and before anything is
// acknowledged.
type identity struct {
	// Format is the version of what is in the directory.
	Format int `json:"format"`
	// Shard is the number of the shard.
	Shard uint32 `json:"shard"`
	// ServerID is this server's id in the Raft group; random, so that a server that lost its disk is not taken for
	// itself.
	ServerID string `json:"server_id"`
}

func (s *Shard) newIdentity() identity {
	if r := s.cfg.Replica; r != nil {
		return identity{Format: formatReplica, Shard: s.cfg.Number, ServerID: r.Server}
	}
	return identity{Format: formatAlone, Shard: s.cfg.Number, ServerID: RandomID()}
}

// ServerOf returns the id of the server whose shard lies in a directory; empty if none does.
func ServerOf(dir string, shard uint32) (string, error) {
	id, _, err := readIdentity(dir, shard)
	return id.ServerID, err
}

// RandomID returns a new id for a server or a cluster.
func RandomID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // Never an error.
	return hex.EncodeToString(id[:])
}

// readIdentity reads shard.json; it reports false if there is none.
func readIdentity(dir string, shard uint32) (identity, bool, error) {
	path := filepath.Join(dir, identityFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, false, nil
	}
	if err != nil {
		return identity{}, false, fmt.Errorf("read identity: %w", err)
	}
	var id identity
	switch err := json.Unmarshal(data, &id); {
	case err != nil:
		return identity{}, false, &CorruptError{Path: path, Err: err}
	case id.Format > formatReplica:
		return identity{}, false, fmt.Errorf("%s has format %d, this build knows %d: run a newer mobula", path,
			id.Format, formatReplica)
	case id.Format < formatAlone || id.ServerID == "" || id.Shard != shard:
		return identity{}, false, corrupt(path, "it is not about shard %d", shard)
	}
	return id, true, nil
}

func writeIdentity(dir string, id identity) error { return WriteJSON(dir, identityFile, id) }

// WriteJSON writes a file durably, whole or not at all.
func WriteJSON(dir, name string, content any) error {
	data, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	path := filepath.Join(dir, name)
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	_, err = f.Write(append(data, '\n'))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(path+".tmp", path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return SyncDir(dir)
}

// SyncDir makes renames in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}

// createLog makes a new log, and gives it its name when the group's first configuration is durable in it.
func (s *Shard) createLog(conf *raft.Config, snaps raft.SnapshotStore) (Log, error) {
	dir := s.cfg.Dir
	path := filepath.Join(dir, newLogFile)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove incomplete log: %w", err)
	}
	d, err := s.cfg.Disk.openLog(dir, newLogFile, false)
	if err != nil {
		return nil, err
	}
	if err := s.bootstrap(conf, d, snaps); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := errors.Join(os.Rename(path, filepath.Join(dir, logFile)), SyncDir(dir)); err != nil {
		return nil, errors.Join(fmt.Errorf("name log: %w", err), d.Close())
	}
	return d, nil
}

// bootstrap writes the first configuration of a group, if this server is one of its founders.
func (s *Shard) bootstrap(conf *raft.Config, d Log, snaps raft.SnapshotStore) error {
	founders := []string{s.id.ServerID}
	if r := s.cfg.Replica; r != nil {
		founders = r.Founders
	}
	if !slices.Contains(founders, s.id.ServerID) {
		return nil
	}
	if err := raft.BootstrapCluster(conf, newStore(d, s.cfg.Logger, nil), d, snaps, s.trans,
		configuration(founders...)); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

func configuration(voters ...string) (c raft.Configuration) {
	for _, id := range voters {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id),
		})
	}
	return c
}

// exists reports whether there is a file.
func exists(path string) (bool, error) {
	switch _, err := os.Stat(path); {
	case err == nil:
		return true, nil
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	default:
		return false, fmt.Errorf("stat %s: %w", path, err)
	}
}
