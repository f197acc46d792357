package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

const (
	dialTimeout  = time.Minute // It allows for an overloaded machine.
	dialInterval = 10 * time.Millisecond
)

// Dial connects to the Unix socket at path. While the listen backlog is full, it retries until ctx is done, for at most
// a minute.
//
// The kernel retries only for TCP. Many workers that start together can fill a backlog, which has only 128 entries on
// some systems.
func Dial(ctx context.Context, path string) (*net.UnixConn, error) {
	deadline := time.Now().Add(dialTimeout)
	for {
		conn, err := new(net.Dialer).DialUnix(ctx, "unix", nil, &net.UnixAddr{Net: "unix", Name: path})
		if !errors.Is(err, syscall.EAGAIN) || time.Now().After(deadline) {
			return conn, err
		}
		select {
		case <-time.After(dialInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("the listen backlog is full: %w", ctx.Err())
		}
	}
}
