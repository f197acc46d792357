package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/replica"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	"github.com/mobula-dev/mobula/head"
)

// MaxShards is the most shards that a control plane can have.
const MaxShards = replica.MaxShards

// OpenAlone opens the control plane of a node that is alone as that of a server: it can have shards, and be backed up.
func OpenAlone(ctx context.Context, host head.Host) (head.ControlPlane, error) {
	if len(replica.Peers(host.Control.Dir)) > 0 {
		return nil, errors.New("the directory is that of one of several servers: start it with --listen")
	}
	s, err := replica.Open(ctx, replicaConfig(host))
	if err != nil {
		return nil, err // a nil pointer in an interface would not be nil
	}
	return s, nil
}

func replicaConfig(host head.Host) replica.Config {
	cfg := replica.Config{Config: host.Control, Shards: host.Config.Shards}
	if host.Config.Faults != nil {
		cfg.DiskFault = host.Config.Faults.Disk
	}
	return cfg
}

// Recover makes the stopped server in a directory the only one of its cluster, and returns what that may lose. With dryRun it only tells.
func Recover(dir string, dryRun bool) (report *replica.Recovery, err error) {
	if !exists(filepath.Join(dir, authorityName)) {
		return nil, fmt.Errorf("%s is not the directory of a server of a cluster", dir)
	}
	err = head.Offline(dir, func(control string) error {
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

// Backup writes what the control plane knows to a file, which is there only when it is whole and was read back. One that exists is replaced.
func Backup(ctx context.Context, server *head.Client, path string) (*replica.BackupInfo, error) {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is no plain file", path)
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

func receiveBackup(ctx context.Context, server *head.Client, f *os.File) (*replica.BackupInfo, error) {
	stream, err := serversv1.NewServersServiceClient(server.Conn()).Backup(ctx, new(serversv1.BackupRequest))
	for err == nil {
		var piece *serversv1.BackupResponse
		if piece, err = stream.Recv(); err == nil {
			_, err = f.Write(piece.GetData())
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, &head.APIError{Code: status.Code(err), Message: status.Convert(err).Message()}
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return replica.CheckBackup(f)
}

// Restore makes a directory that of the first server of a new cluster, which knows what a backup has. The cluster gets an authority of its own,
// so that no node of the old one takes it for that.
func Restore(dir string, backup io.Reader) (info *replica.BackupInfo, err error) {
	err = head.Offline(dir, func(control string) error {
		if exists(filepath.Join(dir, "node")) || exists(filepath.Join(dir, authorityName)) {
			return fmt.Errorf("a node has lived in %s: restore into an empty directory", dir)
		}
		info, err = replica.Restore(control, backup)
		return err
	})
	return info, err
}
