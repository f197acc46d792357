package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Recovery describes the data in a server's directory, and what may be lost by continuing with only that server.
type Recovery struct {
	// Shards has one row for each shard.
	Shards []ShardRecovery `json:"shards"`
	// Dropped has the addresses of the other servers.
	Dropped []string `json:"dropped"`
	// Contents is what is kept.
	Contents Contents `json:"contents"`
	// OldDirectory is where the original directory was moved; empty after a dry run.
	OldDirectory string `json:"old_directory,omitempty"`
}

// ShardRecovery describes the log of one shard. Among several surviving servers, the highest term and then the highest
// last entry mark the most recent data.
type ShardRecovery struct {
	Shard int `json:"shard"`
	// Last and Term are those of the last entry, which is kept. What the other servers committed after it is lost.
	Last uint64 `json:"last"`
	Term uint64 `json:"term"`
	// LastWrite is when the last command was proposed; zero if that is not known.
	LastWrite time.Time `json:"last_write,omitzero"`
	// Committed is up to where the log is known to be committed. Entries after it take effect although they may never
	// have been acknowledged.
	Committed uint64 `json:"committed"`
	// Lost is the number of entries that are certainly lost, because another server reported that it had committed
	// them.
	Lost uint64 `json:"lost"`
	// Missing says that the shard had taken its actors and lineage from another, and that they had not arrived at this
	// server.
	Missing bool `json:"missing,omitempty"`
}

// String formats the report as text.
func (r *Recovery) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Kept: %v.\n", r.Contents)
	for _, s := range r.Shards {
		fmt.Fprintf(&b, "Shard %d is kept up to entry %d of term %d", s.Shard, s.Last, s.Term)
		if !s.LastWrite.IsZero() {
			fmt.Fprintf(&b, ", last written at %s", s.LastWrite.UTC().Format("2006-01-02T15:04:05.000Z"))
		}
		b.WriteString(".\n")
		if s.Lost > 0 {
			fmt.Fprintf(&b, "  Lost: entries %d to %d, which another server had committed.\n", s.Last+1, s.Last+s.Lost)
		}
		if s.Missing {
			b.WriteString("  Lost: its actors and lineage, which had not arrived at this server.\n")
		}
		if len(r.Dropped) > 0 {
			b.WriteString("  May be lost: writes that the other servers acknowledged after that, without this one.\n")
		}
		if s.Committed < s.Last {
			fmt.Fprintf(&b, "  May never have been acknowledged, and take effect now: entries %d to %d.\n",
				s.Committed+1, s.Last)
		}
	}
	if len(r.Dropped) > 0 {
		fmt.Fprintf(&b, "No longer servers: %s. They can join again with empty directories.\n",
			strings.Join(r.Dropped, ", "))
	}
	if r.OldDirectory == "" {
		return b.String() + "Nothing was changed."
	}
	return b.String() + "The original directory was moved to " + r.OldDirectory + "."
}

// Recover makes a stopped server the only server of a new cluster, after a majority is permanently lost. An old server
// that reaches it fails with ErrRemoved, so that two clusters do not run side by side. A dry run only reports.
func Recover(dir string, dryRun bool) (_ *Recovery, err error) {
	dir = filepath.Clean(dir)
	if _, err := os.Stat(shardDir(dir, 0)); err != nil {
		return nil, fmt.Errorf("recover: %s holds no control plane: %w", dir, err)
	}
	lock, err := shard.Lock(dir)
	if err != nil {
		return nil, fmt.Errorf("recover: %w; stop the server first", err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	file, err := readDirectory(dir)
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	r, s, err := salvage(dir, file)
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if dryRun {
		return r, nil
	}
	if err := prepareNewCluster(dir, s, slices.Sorted(maps.Keys(file.Peers))); err != nil {
		return nil, err
	}
	if r.OldDirectory, err = moveAside(dir); err != nil {
		return nil, err
	}
	return r, finishNewCluster(dir)
}

// salvage merges all shards of a directory into one state.
func salvage(dir string, file serverFile) (*Recovery, *state.State, error) {
	r := &Recovery{Dropped: addresses(file.Peers)}
	var views state.Views
	for number := 0; number < max(1, file.Shards) || number < views[0].Shards(); number++ {
		offline := &shard.OfflineState{View: state.Empty(uint32(number)).View()}
		if hasShard(dir, file, number) {
			var err error
			if offline, err = shard.Inspect(disk, shardDir(dir, number), uint32(number)); err != nil {
				return nil, nil, err
			}
		}
		views = append(views, offline.View)
		row := ShardRecovery{
			Shard:     number,
			Last:      offline.Last,
			Term:      offline.Term,
			LastWrite: offline.LastWrite,
			Committed: offline.Committed,
		}
		row.Missing = number < views[0].Shards() && offline.View.Slots() == state.Slots{}
		for _, other := range file.Peers {
			if number < len(other.Committed) && other.Committed[number] > row.Last {
				row.Lost = max(row.Lost, other.Committed[number]-row.Last)
			}
		}
		r.Shards = append(r.Shards, row)
	}
	if r.Shards[0].Last == 0 {
		return nil, nil, errors.New("the server had not received any data from its cluster: recover another server")
	}
	s := state.Merge(views, time.Now().UnixNano())
	r.Contents = contentsOf(s.View())
	return r, s, nil
}

// hasShard reports whether a directory must have a shard. If server.json is missing, every shard's directory counts.
func hasShard(dir string, file serverFile, number int) bool {
	if file.Format != 0 {
		return number < max(1, file.Shards)
	}
	_, err := os.Stat(shardDir(dir, number))
	return !errors.Is(err, fs.ErrNotExist)
}

// prepareNewCluster writes the replacement for a directory next to it. The replacement is the only server of a new
// cluster, with a single shard that is split again at its first start. The servers in the state, and those in others,
// are marked as removed.
func prepareNewCluster(dir string, s *state.State, others []string) error {
	file := serverFile{Format: format, Server: shard.RandomID(), Cluster: shard.RandomID(), Shards: 1}
	old := s.View().Layout()
	layout := &mobulav1.Layout{Version: 1}
	for _, server := range slices.Concat(old.GetRemoved(), withStatus(old, joining, voting, leaving), others) {
		markRemoved(layout, server)
	}
	addShards(layout, 1+len(old.GetShards()), []string{file.Server})
	state.ForceNewCluster(s, layout)

	draft := dir + ".draft"
	if err := errors.Join(os.RemoveAll(draft), os.RemoveAll(dir+readySuffix)); err != nil {
		return fmt.Errorf("remove what an earlier attempt has left: %w", err)
	}
	if err := shard.Create(disk, shardDir(draft, 0), file.Server, s.View()); err != nil {
		return err
	}
	if err := shard.WriteJSON(draft, serverName, file); err != nil {
		return err
	}
	return errors.Join(os.Rename(draft, dir+readySuffix), shard.SyncDir(filepath.Dir(dir)))
}

// finishNewCluster renames a prepared directory into place if the name is free. Every start calls it too, so that a
// recovery that was interrupted between its two renames does not look like a first start. A recovery that was
// interrupted before the first rename is discarded.
func finishNewCluster(dir string) error {
	if _, err := os.Stat(dir + readySuffix); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Stat(dir); err == nil {
		return os.RemoveAll(dir + readySuffix)
	}
	return errors.Join(os.Rename(dir+readySuffix, dir), shard.SyncDir(filepath.Dir(dir)))
}
