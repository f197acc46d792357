package wire

import (
	"context"
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestDialWaitsWhileTheBacklogIsFull(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	listener, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(listener) }()
	dial := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		conn, err := Dial(ctx, path)
		if err != nil {
			return err
		}
		return conn.Close() // The connection stays in the backlog.
	}
	if err := syscall.Bind(listener, &syscall.SockaddrUnix{Name: path}); err != nil {
		t.Fatal(err)
	}
	if err := dial(time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("without a listener: %v", err)
	}
	if err := errors.Join(syscall.Listen(listener, 0), dial(time.Minute)); err != nil {
		t.Fatal(err)
	}
	waiting := make(chan error, 1)
	go func() { waiting <- dial(time.Minute) }()
	if err := dial(100 * time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("with a full backlog: %v", err)
	}
	if err := errors.Join(syscall.Listen(listener, 8), <-waiting); err != nil {
		t.Errorf("after the backlog has grown: %v", err)
	}
}
