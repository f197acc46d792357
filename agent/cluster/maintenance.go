package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/controlplane/replica"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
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
	s, err := replica.Open(ctx, replicaConfig(host))
	if err != nil {
		return nil, err // a nil pointer in an interface would not be nil
	}
	return standalone{s}, nil
}

// standalone is the control plane of a persistent node without peers.
type standalone struct{ agent.ControlPlane }

// NewNode starts a node manager that can keep detached actors over a restart.
func (standalone) NewNode(cfg kernel.Config) (*service.Node, error) {
	node, err := clusternode.New(cfg)
	if err != nil {
		return nil, err
	}
	return node.Node, nil
}

func replicaConfig(host agent.Host) replica.Config {
	cfg := replica.Config{Config: host.Control, Shards: host.Config.Shards}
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

// Backup writes the control plane's data to a file, replacing an existing one. The file appears only after it is
// complete and has been verified.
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
// certificate authority, so that nodes of the old cluster do not mistake it for theirs.
func Restore(dir string, backup io.Reader) (info *replica.BackupInfo, err error) {
	return restoreWith(replica.Restore, dir, backup)
}

// RestoreWithDetached is like Restore, but the new cluster restarts the detached actors and placement groups of the old
// one.
func RestoreWithDetached(dir string, backup io.Reader) (*replica.BackupInfo, error) {
	return restoreWith(replica.RestoreWithDetached, dir, backup)
}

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
	restore func(string, io.Reader) (*replica.BackupInfo, error), dir string, backup io.Reader,
) (info *replica.BackupInfo, err error) {
	err = agent.Offline(dir, func(control string) error {
		if exists(filepath.Join(dir, "node")) || exists(filepath.Join(dir, authorityName)) {
			return fmt.Errorf("a node has already run in %s: restore into an empty directory", dir)
		}
		info, err = restore(control, backup)
		return err
	})
	return info, err
}
