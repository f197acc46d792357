package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/controlplane/replica"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	clusternode "github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
)

// MaxShards is the maximum number of shards in a control plane.
const MaxShards = replica.MaxShards

// OpenAlone opens the control plane of a standalone node as a server, so that it supports storage on disk, shards and
// backups.
func OpenAlone(ctx context.Context, host agent.Host) (agent.ControlPlane, error) {
	if len(replica.Peers(host.Control.Dir)) > 0 {
		return nil, errors.New("the directory belongs to one of several servers: start it with --listen")
	}
	files := new(backupFiles)
	s, err := replica.Open(ctx, replicaConfig(host, files))
	if err != nil {
		return nil, err // a nil pointer in an interface would not be nil
	}
	return standalone{s, files}, nil
}

// standalone is the control plane of a persistent node without peers.
type standalone struct {
	agent.ControlPlane
	files *backupFiles
}

// NewNode starts a node manager that can keep detached actors over a restart.
func (s standalone) NewNode(cfg kernel.Config) (*service.Node, error) {
	node, err := clusternode.New(cfg)
	if err != nil {
		return nil, err
	}
	s.files.node.Store(node)
	return node.Node, nil
}

// backupFiles connects the control plane with the node manager, which starts later.
type backupFiles struct {
	node atomic.Pointer[clusternode.Node]
}

// source returns nil until the node has started.
func (b *backupFiles) source() backupfiles.Source {
	if node := b.node.Load(); node != nil {
		return node.ActorFiles()
	}
	return nil
}

func replicaConfig(host agent.Host, files *backupFiles) replica.Config {
	cfg := replica.Config{Config: host.Control, Shards: host.Config.Shards, ActorFiles: files.source}
	if host.Config.Faults != nil {
		cfg.DiskFault = host.Config.Faults.Disk
	}
	return cfg
}

// Recover makes the stopped server in dir the only server of its cluster, and reports what may be lost. With dryRun it
// changes nothing.
func Recover(dir string, dryRun bool) (report *replica.Recovery, err error) {
	if !exists(filepath.Join(dir, authorityName)) {
		return nil, fmt.Errorf("%s is not the directory of a server of a cluster", dir)
	}
	err = agent.Offline(dir, func(control string) error {
		known, err := readAddresses(dir)
		if err != nil {
			return err
		}
		if report, err = replica.Recover(control, dryRun); err != nil || dryRun {
			return err
		}
		known.Servers = nil
		return known.write(dir)
	})
	return report, err
}

// IncompleteSuffix is appended to the path of a backup that lacks a file of a durable actor, so that it never replaces
// a complete backup.
const IncompleteSuffix = ".incomplete"

// Backup writes the control plane's data and the files of its actors to a file, replacing an existing one. The file
// appears only after it has been verified. If the result is incomplete, the file's name ends with IncompleteSuffix.
func Backup(ctx context.Context, server *agent.Client, path string) (*replica.BackupInfo, error) {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-")
	if err != nil {
		return nil, err
	}
	info, err := receiveBackup(ctx, server, f)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		if info.IsIncomplete() {
			path += IncompleteSuffix
		}
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(f.Name()))
	}
	return info, nil
}

func receiveBackup(ctx context.Context, server *agent.Client, f *os.File) (*replica.BackupInfo, error) {
	stream, err := serversv1.NewServersServiceClient(server.Conn()).Backup(ctx, new(serversv1.BackupRequest))
	for err == nil {
		var piece *serversv1.BackupResponse
		if piece, err = stream.Recv(); err == nil {
			_, err = f.Write(piece.GetData())
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, &agent.APIError{Code: status.Code(err), Message: status.Convert(err).Message()}
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return replica.CheckBackup(f)
}

// Restore prepares dir as the first server of a new cluster, with the data from a backup. The new cluster gets its own
// certificate authority, so that nodes of the old cluster do not mistake it for theirs. Of the old cluster's work,
// it restarts only the detached actors that have a durable state.
func Restore(dir string, backup io.Reader) (info *replica.BackupInfo, err error) {
	return restoreWith(replica.Restore, dir, backup)
}

// RestoreWithDetached is like Restore, but the new cluster restarts all detached actors and placement groups of the old
// one.
func RestoreWithDetached(dir string, backup io.Reader) (*replica.BackupInfo, error) {
	return restoreWith(replica.RestoreWithDetached, dir, backup)
}

// BackupInfo describes a backup.
type BackupInfo = replica.BackupInfo

// ActorFile is a file that a detached actor needs for its restart, and that a backup does not contain.
type ActorFile = replica.ActorFile

// MissingFiles returns those of the files that a node's directory lacks.
func MissingFiles(dir string, files []ActorFile) (missing []ActorFile) {
	for _, file := range files {
		if !exists(filepath.Join(dir, file.Path)) {
			missing = append(missing, file)
		}
	}
	return missing
}

func restoreWith(
	restore func(control, node string, backup io.Reader) (*replica.BackupInfo, error),
	dir string, backup io.Reader,
) (info *replica.BackupInfo, err error) {
	err = agent.Offline(dir, func(control string) error {
		if exists(filepath.Join(dir, "node")) || exists(filepath.Join(dir, authorityName)) {
			return fmt.Errorf("a node has already run in %s: restore into an empty directory", dir)
		}
		info, err = restore(control, dir, backup)
		return err
	})
	return info, err
}
