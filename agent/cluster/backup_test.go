package cluster

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/agent"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

// backupSender is a server that sends some data as its backup, and then returns an error or nil.
type backupSender struct {
	serversv1.UnimplementedServersServiceServer
	data []byte
	err  error
}

func (s backupSender) Backup(_ *serversv1.BackupRequest, stream serversv1.ServersService_BackupServer) error {
	return errors.Join(stream.Send(&serversv1.BackupResponse{Data: s.data}), s.err)
}

// dial serves in a directory like that of a node, and returns a client.
func (s backupSender) dial(t *testing.T) *agent.Client {
	t.Helper()
	dir := fixture.Dir(t)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(dir, "api.sock"))
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "token"), []byte("00"), 0o600)); err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	serversv1.RegisterServersServiceServer(server, s)
	go func() { _ = server.Serve(listener) }() // It returns when the server stops.
	t.Cleanup(server.Stop)
	client, err := agent.Dial(t.Context(), "unix:"+dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

func sampleBackup(t *testing.T) []byte {
	t.Helper()
	whole, err := os.ReadFile("../../controlplane/replica/testdata/format-2.backup")
	if err != nil {
		t.Fatal(err)
	}
	return whole
}

func TestOnlyACompleteBackupReplacesThePreviousBackup(t *testing.T) {
	t.Parallel()
	whole := sampleBackup(t)
	previous := []byte("the previous backup")
	for name, c := range map[string]struct {
		server  backupSender
		failure string
	}{
		"complete":         {backupSender{data: whole}, ""},
		"the server fails": {backupSender{data: whole[:len(whole)/2], err: errors.New("no majority")}, "no majority"},
		"the end is lost":  {backupSender{data: whole[:len(whole)-1]}, "read backup"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "backup")
			if err := os.WriteFile(path, previous, 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := Backup(t.Context(), c.server.dial(t), path)
			if (err != nil) != (c.failure != "") || err != nil && !strings.Contains(err.Error(), c.failure) {
				t.Errorf("Backup returned %v, want %q", err, c.failure)
			}
			want := previous
			if c.failure == "" {
				want = whole
			}
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
				t.Errorf("the file has %d bytes (%v), want %d", len(got), err, len(want))
			}
			if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) != 1 {
				t.Errorf("the directory has %v, %v", files, err)
			}
		})
	}
}

func TestABackupDoesNotReplaceALink(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "latest")
	if err := os.Symlink("elsewhere", path); err != nil {
		t.Fatal(err)
	}
	if _, err := Backup(t.Context(), backupSender{data: sampleBackup(t)}.dial(t), path); err == nil {
		t.Error("the backup has succeeded")
	}
	if _, err := os.Readlink(path); err != nil {
		t.Error(err)
	}
}
