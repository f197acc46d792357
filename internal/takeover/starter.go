package takeover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/platform"
)

// Starter is the starter's side of one takeover. Only Close may be called concurrently with other methods.
type Starter struct {
	role  Role
	fd    int
	conn  *net.UnixConn
	child *os.File
}

// New creates the socket pair for a process that will inherit its end as descriptor fd. It writes the role message
// before the process exists, so neither side waits for that write. The caller starts the process with Env and File,
// then calls Started, and finally calls Close.
func New(role Role, fd int) (*Starter, error) {
	if fd < 3 {
		return nil, fmt.Errorf("prepare takeover: descriptor %d is a standard stream", fd)
	}
	if role.Secret == (Secret{}) {
		role.Secret = NewSecret()
	}
	msg, err := encode(role)
	if err != nil {
		return nil, err
	}
	conn, child, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("prepare takeover: %w", err)
	}
	s := &Starter{role: role, fd: fd, conn: conn, child: child}
	if err := s.send(msg); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare takeover: %w", err), s.Close())
	}
	return s, nil
}

func (s *Starter) send(msg []byte) error {
	if err := s.conn.SetWriteDeadline(time.Now().Add(ioTimeout)); err != nil {
		return fmt.Errorf("set deadline: %w", err)
	}
	if _, err := s.conn.Write(msg); err != nil {
		return fmt.Errorf("write role message: %w", err)
	}
	if err := s.conn.SetWriteDeadline(time.Time{}); err != nil {
		return fmt.Errorf("clear deadline: %w", err)
	}
	return nil
}

// Prepare configures cmd to start a process in the role. It sets the environment, the inherited descriptor and an empty
// standard input. The caller must call Started after cmd.Start, even if that fails.
//
// Prepare sets no parent-death signal, because the kernel sends that signal when the calling thread exits. The process
// detects its starter's exit with Child.Gone instead.
func Prepare(cmd *exec.Cmd, role Role) (*Starter, error) {
	s, err := New(role, 3+len(cmd.ExtraFiles))
	if err != nil {
		return nil, err
	}
	if cmd.Env == nil {
		cmd.Env = os.Environ()
	}
	cmd.Env = append(Environ(cmd.Env), s.Env()...)
	cmd.ExtraFiles = append(cmd.ExtraFiles, s.File())
	cmd.Stdin = nil // exec opens the null device.
	return s, nil
}

// Env returns the variables to add to the environment of the started process.
func (s *Starter) Env() []string {
	return []string{
		EnvRole + "=" + string(s.role.Kind),
		EnvFD + "=" + strconv.Itoa(s.fd),
		EnvProof + "=" + s.role.Secret.proof(),
	}
}

// File returns the end of the socket pair that the started process inherits. The Starter still owns it.
func (s *Starter) File() *os.File { return s.child }

// Proof returns the digest of the secret. It is for a forked worker, which does not get the digest from its
// environment.
func (s *Starter) Proof() string { return s.role.Secret.proof() }

// Secret returns the secret that the started process will present when it opens its session.
func (s *Starter) Secret() Secret { return s.role.Secret }

// Conn returns the connection to the started process. After Await has returned nil, the connection can carry a session.
func (s *Starter) Conn() *net.UnixConn { return s.conn }

// Started closes the starter's copy of the inherited end, so that the connection closes when the process exits.
func (s *Starter) Started() {
	_ = s.child.Close() // Nothing was written through it; closing twice is harmless.
}

// Await waits until the process has taken over. A timeout of zero means DefaultTimeout. The error is a *TimeoutError, a
// *RefusedError, ErrClosed, or the context's cause.
func (s *Starter) Await(ctx context.Context, timeout time.Duration) error {
	if timeout == 0 {
		timeout = DefaultTimeout
	}
	if err := s.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("await takeover: %w", err)
	}
	stop := context.AfterFunc(ctx, func() {
		// This fails only on a closed connection, and then the read has returned.
		_ = s.conn.SetReadDeadline(time.Unix(1, 0))
	})
	err := s.readAnswer()
	if !stop() && ctx.Err() != nil && err != nil {
		return cause.Of(ctx)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &TimeoutError{After: timeout}
	}
	if err != nil {
		return err
	}
	return s.conn.SetReadDeadline(time.Time{})
}

func (s *Starter) readAnswer() error {
	var b [1]byte
	if _, err := s.conn.Read(b[:]); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		return ErrClosed // End of file, or a reset when the process left the role message unread.
	}
	switch b[0] {
	case readyByte:
		return nil
	case refuseByte:
		reason, err := readBlob(s.conn, reasonMax)
		if err != nil {
			return fmt.Errorf("read why the process refused its role: %w", err)
		}
		return &RefusedError{Reason: string(reason)}
	default:
		return fmt.Errorf("the process answered its role with byte %#x", b[0])
	}
}

// Close closes both ends. The started process treats that as the exit of its starter.
func (s *Starter) Close() error {
	s.Started()
	if err := s.conn.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close role connection: %w", err)
	}
	return nil
}

// socketPair returns the starter's end and the end to inherit, both close-on-exec.
func socketPair() (*net.UnixConn, *os.File, error) {
	syscall.ForkLock.RLock() // Not every system has SOCK_CLOEXEC, so the lock prevents a fork before CloseOnExec.
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, fmt.Errorf("make socket pair: %w", err)
	}
	for _, fd := range fds {
		platform.EnlargeBuffers(uintptr(fd)) // The role message must fit.
	}
	child := os.NewFile(uintptr(fds[1]), "takeover")
	conn, err := unixConn(os.NewFile(uintptr(fds[0]), "takeover"))
	if err != nil {
		return nil, nil, errors.Join(err, child.Close())
	}
	return conn, child, nil
}

// unixConn converts a file to a connection, and closes the file.
func unixConn(f *os.File) (*net.UnixConn, error) {
	c, err := net.FileConn(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("a socket of network %q, want a Unix socket", c.LocalAddr().Network()),
			c.Close())
	}
	return u, nil
}
