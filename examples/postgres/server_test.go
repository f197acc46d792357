//go:build linux && postgres

package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
)

var unpacked = flag.String("unpacked", "/",
	"the directory into which Debian's package postgresql is unpacked, unless it is installed")

// startServer starts PostgreSQL on a socket in a new directory, and returns its connection string and a connection.
func startServer(t *testing.T) (string, *pgx.Conn) {
	t.Helper()
	const initdb = "/usr/lib/postgresql/*/bin/initdb"
	own, _ := filepath.Glob(*unpacked + initdb)
	installed, _ := filepath.Glob(initdb)
	programs := append(own, installed...)
	if len(programs) == 0 {
		t.Fatal("PostgreSQL is missing: run make postgres-test")
	}
	libraries, _ := filepath.Glob(*unpacked + "/usr/lib/*-linux-gnu")
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(filepath.Dir(programs[0]), name), args...)
		cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
		if os.Geteuid() == 0 { // PostgreSQL must not run as root, so it gets an unprivileged user in a new namespace.
			user := []syscall.SysProcIDMap{{ContainerID: 1000, HostID: 0, Size: 1}}
			cmd.SysProcAttr.Cloneflags, cmd.SysProcAttr.UidMappings, cmd.SysProcAttr.GidMappings = syscall.CLONE_NEWUSER, user, user
		}
		return cmd
	}
	dir := filepath.Join(t.TempDir(), "db")
	if out, err := command("initdb", "--no-sync", "--auth=trust", "--username=example", "--encoding=UTF8",
		"--locale=C", dir).CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := command("postgres", "-D", dir, "-k", dir, "-c", "listen_addresses=", "-c", "fsync=off", "-c",
		"log_min_messages=fatal")
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	})
	database := "user=example dbname=postgres host=" + dir
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		conn, err := pgx.Connect(t.Context(), database)
		if err == nil {
			return database, conn
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// count returns the summary that a directory must get.
func count(t *testing.T, dir fs.FS) (s summary) {
	t.Helper()
	err := fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := fs.ReadFile(dir, path)
		if !utf8.Valid(content) || bytes.IndexByte(content, 0) >= 0 {
			s.skipped++
			return err
		}
		s.files++
		for range bytes.Lines(content) {
			s.lines++
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestTwoNodes loads the source of Go's image packages, whose pictures are not text. The second run must replace the
// rows of the first.
func TestTwoNodes(t *testing.T) {
	database, conn := startServer(t)
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	dir := os.DirFS(filepath.Join(strings.TrimSpace(string(root)), "src", "image"))
	want := count(t, dir)
	for range 2 {
		output, err := os.Create(filepath.Join(t.TempDir(), "output"))
		if err != nil {
			t.Fatal(err)
		}
		defer output.Close()
		got, err := run(t.Context(), Config{Database: database, LogLevel: slog.LevelInfo}, dir, output)
		if err != nil || got.files != want.files || got.lines != want.lines || got.skipped != want.skipped ||
			len(got.nodes) != 2 {
			t.Fatalf("run returns %+v, %v, want %+v on two nodes", got, err, want)
		}
		var rows int
		if err := conn.QueryRow(t.Context(), `SELECT count(*) FROM lines`).Scan(&rows); err != nil ||
			rows != want.lines {
			t.Fatalf("the table has %d rows, want %d: %v", rows, want.lines, err)
		}
		text, err := os.ReadFile(output.Name())
		if err != nil {
			t.Fatal(err)
		}
		var record map[string]any
		err = json.NewDecoder(bytes.NewReader(text[max(0, bytes.Index(text, []byte(`{"time"`))):])).Decode(&record)
		if err != nil || record["msg"] != "loaded" || record["task_id"] == nil {
			t.Errorf("the first log record is %v: %v", record, err)
		}
		t.Logf("loaded %d lines of %d files on %d nodes, and skipped %d", got.lines, got.files,
			len(got.nodes), got.skipped)
	}
}
