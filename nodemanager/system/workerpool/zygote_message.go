package workerpool

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

const (
	zygoteMessageMax = 64 << 10
	zygoteWriteLimit = forkTimeout
)

// The operations of the protocol between the pool and a zygote.
const (
	opFork   = "fork"
	opReap   = "reap"
	opForked = "forked"
	opFailed = "failed"
	opExited = "exited"
)

// zygoteMessage is one message between the pool and a zygote. It is sent as JSON, preceded by its length as four
// big-endian bytes.
type zygoteMessage struct {
	Op string `json:"op"`
	// Worker is the worker's id in hexadecimal. It is set in fork, forked and failed.
	Worker string `json:"worker,omitempty"`
	// Proof is the value against which the worker checks the secret in its role message. It is set in fork.
	Proof string `json:"proof,omitempty"`
	// Mark is the value of guard.EnvMark for the worker and its subprocesses. It is set in fork.
	Mark string `json:"mark,omitempty"`
	// Import is a package. If it is set in fork, the child imports the package and takes over the role of a zygote.
	Import string `json:"import,omitempty"`
	// PID is the worker's process id. It is set in forked, exited and reap.
	PID int `json:"pid,omitempty"`
	// Status is the wait(2) status. It is set in exited.
	Status uint32 `json:"status,omitempty"`
	// Error is the reason why the fork failed. It is set in failed.
	Error string `json:"error,omitempty"`
	// Threads is the zygote's number of threads. It is set in failed, if threads are the reason.
	Threads int `json:"threads,omitempty"`
}

// readZygoteMessage reads one message.
func readZygoteMessage(r io.Reader) (zygoteMessage, error) {
	var m zygoteMessage
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return m, fmt.Errorf("read length of a zygote's message: %w", err)
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > zygoteMessageMax {
		return m, fmt.Errorf("a zygote's message claims %d bytes, at most %d are allowed", n, zygoteMessageMax)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return m, fmt.Errorf("read a zygote's message: %w", err)
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return m, fmt.Errorf("decode a zygote's message: %w", err)
	}
	if m.PID < 0 || m.Op == opForked && m.PID <= 1 {
		return m, errors.New("a zygote's message names an impossible process")
	}
	return m, nil
}

// encodeZygoteMessage returns a message with its length prefix.
func encodeZygoteMessage(m zygoteMessage) ([]byte, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode message to a zygote: %w", err)
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...), nil
}

// write sends a message. The descriptors of files are attached to its first byte.
func (z *zygote) write(m zygoteMessage, files []*os.File) error {
	b, err := encodeZygoteMessage(m)
	if err != nil {
		return err
	}
	z.writeMu.Lock()
	defer z.writeMu.Unlock()
	conn := z.proc.Conn()
	if err := conn.SetWriteDeadline(time.Now().Add(zygoteWriteLimit)); err != nil {
		return fmt.Errorf("set deadline: %w", err)
	}
	if len(files) > 0 {
		var n int
		err := descriptor.UseAll(files, func(fds []int) (err error) {
			n, _, err = conn.WriteMsgUnix(b, unix.UnixRights(fds...), nil)
			return err
		})
		if err != nil {
			return fmt.Errorf("write to zygote: %w", err)
		}
		b = b[n:]
	}
	if len(b) > 0 {
		if _, err := conn.Write(b); err != nil {
			return fmt.Errorf("write to zygote: %w", err)
		}
	}
	return nil
}
