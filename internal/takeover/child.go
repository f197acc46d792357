package takeover

import (
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

// GuardPool is the setting that names the pool of a guard.
const GuardPool = "pool"

// GuardGroups is the setting that says which control groups a guard removes before it exits.
const GuardGroups = "groups"

// Child is the started process's side of a takeover.
type Child struct {
	Role
	conn     *net.UnixConn
	goneOnce sync.Once
	gone     chan struct{}
}

// Take returns the role in which this process was started, or false if it has no role. It must be called before any
// user code that could start a process. The first call reads the descriptor and cleans the environment, and later calls
// return the same result.
//
// After an error, the caller must call Exit instead of continuing without a role. In a guard, Take does not return.
func Take() (*Child, bool, error) {
	caller.Store(callerStack())
	c, err := takeOnce()
	return c, c != nil && err == nil, err
}

var takeOnce = sync.OnceValues(func() (*Child, error) {
	c, err := take(os.LookupEnv, os.Unsetenv)
	if err != nil || c == nil {
		return nil, err
	}
	// After an exec by descriptor, ps shows the descriptor's number as the process name. The name is cosmetic, so an
	// error is ignored.
	_ = os.WriteFile("/proc/self/comm", []byte("mobula:"+string(c.Kind)), 0o600)
	if c.Kind == KindGuard {
		_ = c.Ready() // This fails if the node has already exited, and the guard must then still clean up.
		guard.Serve(c.conn, c.Settings[GuardPool])
		_ = cgroup.CleanUp(c.Settings[GuardGroups]) // The node, or else the next node, tries again.
		exit(0)
	}
	return c, nil
})

// take does the work of Take on a given environment.
func take(lookup func(string) (string, bool), unset func(string) error) (*Child, error) {
	kind, hasKind := lookup(EnvRole)
	number, hasFD := lookup(EnvFD)
	proof, hasProof := lookup(EnvProof)
	if !hasKind && !hasFD && !hasProof {
		return nil, nil
	}
	if err := errors.Join(unset(EnvRole), unset(EnvFD), unset(EnvProof)); err != nil {
		return nil, fmt.Errorf("take over: clean the environment: %w", err)
	}
	if !hasKind || !hasFD || !hasProof {
		return nil, errors.New("take over: the variables " + EnvRole + ", " + EnvFD + " and " + EnvProof +
			" are set by Mobula for the processes that it starts, all three or none; " +
			"unset them to run this program by hand")
	}
	conn, err := inherit(number)
	if err != nil {
		return nil, fmt.Errorf("take over the role %q: %s=%q: %w (unset %s to run this program by hand)", kind, EnvFD,
			number, err, EnvRole)
	}
	c, err := receive(conn, Kind(kind), proof)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("take over the role %q: %w", kind, err), conn.Close())
	}
	return c, nil
}

// inherit opens the descriptor with the given number, and marks it close-on-exec.
func inherit(number string) (*net.UnixConn, error) {
	fd, err := strconv.Atoi(number)
	if err != nil || fd < 3 || fd > 1<<20 {
		return nil, errors.New("not the number of an inherited descriptor")
	}
	var stat syscall.Stat_t
	if err := syscall.Fstat(fd, &stat); err != nil {
		return nil, fmt.Errorf("inspect the descriptor: %w", err)
	}
	if stat.Mode&syscall.S_IFMT != syscall.S_IFSOCK {
		return nil, errors.New("the descriptor is not a socket")
	}
	syscall.CloseOnExec(fd)
	return unixConn(os.NewFile(uintptr(fd), "takeover"))
}

// receive reads the role message and checks it. It sends the reason for a refusal only if the secret is correct.
func receive(conn *net.UnixConn, kind Kind, proof string) (*Child, error) {
	if err := conn.SetDeadline(time.Now().Add(ioTimeout)); err != nil {
		return nil, fmt.Errorf("set deadline: %w", err)
	}
	m, err := readMessage(conn)
	if err != nil {
		return nil, err
	}
	if subtle.ConstantTimeCompare([]byte(m.Secret.proof()), []byte(proof)) != 1 {
		return nil, errors.New("the secret on the descriptor is not the one that the environment promises")
	}
	c := &Child{conn: conn, gone: make(chan struct{})}
	c.Role, err = m.role()
	if err == nil && c.Kind != kind {
		err = fmt.Errorf("the descriptor offers the role %q", c.Kind)
	}
	if err != nil {
		return nil, errors.Join(err, c.Refuse(err.Error()))
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return nil, fmt.Errorf("clear deadline: %w", err)
	}
	return c, nil
}

// Ready tells the starter that this process has taken over. It is called once, before the connection is used for
// anything else.
func (c *Child) Ready() error {
	if _, err := c.conn.Write([]byte{readyByte}); err != nil {
		return fmt.Errorf("tell the starter that the role is taken over: %w", err)
	}
	return nil
}

// Refuse tells the starter, instead of Ready, why this process cannot serve its role. The caller then calls Exit.
func (c *Child) Refuse(reason string) error {
	reason = reason[:min(len(reason), reasonMax)]
	answer := binary.BigEndian.AppendUint32([]byte{refuseByte}, uint32(len(reason)))
	if _, err := c.conn.Write(append(answer, reason...)); err != nil {
		return fmt.Errorf("tell the starter why the role is refused: %w", err)
	}
	return nil
}

// Conn returns the connection to the starter, which can carry a session after Ready. Such a session detects the
// starter's exit. Without a session, use Gone.
func (c *Child) Conn() *net.UnixConn { return c.conn }

// Gone returns a channel that is closed when the starter exits or closes the connection. The first call starts to read
// the connection, which then cannot carry a session.
func (c *Child) Gone() <-chan struct{} {
	c.goneOnce.Do(func() {
		go func() { // This goroutine runs until the process exits or the connection closes.
			_, _ = io.Copy(io.Discard, c.conn) // An error and EOF both mean that the starter is gone.
			close(c.gone)
		}()
	})
	return c.gone
}

// EndGroup terminates this process at once, and does not return. If the process leads a process group, as a worker
// does, EndGroup kills the whole group, so that subprocesses of user code do not outlive the worker. KeepsGroup
// describes the exception.
func EndGroup(code int) {
	if pgid, err := syscall.Getpgid(0); err == nil && pgid == os.Getpid() && !KeepsGroup(os.Environ()) {
		_ = syscall.Kill(-pgid, syscall.SIGKILL) // This also kills this process. The exit below is the fallback.
	}
	exit(code)
}
