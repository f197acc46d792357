package stacks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/peercred"
)

// A Go worker serves the profiles of its runtime on a second socket, because such a profile needs a request and takes
// time.

// requestBytesMax limits the encoding of a pprofRequest.
const requestBytesMax = 1 << 10

// pprofRequest asks for a CPU profile of that duration, or with 0 for the heap profile.
type pprofRequest struct {
	CPU time.Duration `json:"cpu_ns"`
}

// pprofAnswer has a profile or an error.
type pprofAnswer struct {
	Profile []byte `json:"profile"`
	Error   string `json:"error"`
}

func pprofAddress(worker id.Worker) string { return "@mobula-pprof-" + worker.String() }

// ListenPprof is like Listen, for ServePprof.
func ListenPprof(ctx context.Context, worker id.Worker) (net.Listener, error) {
	if !supported {
		return nil, errors.ErrUnsupported
	}
	return new(net.ListenConfig).Listen(ctx, "unix", pprofAddress(worker))
}

// ServePprof answers connections until Accept fails.
func ServePprof(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		if peercred.Check(c, os.Geteuid()) != nil {
			_ = c.Close() // Nothing was sent.
			continue
		}
		go answerPprof(c) // The node limits its concurrent requests.
	}
}

// answerPprof serves one request. The node reports an incomplete answer, so errors of the connection are ignored.
func answerPprof(c net.Conn) {
	defer c.Close() //nolint:errcheck // See above.
	var r pprofRequest
	if c.SetReadDeadline(time.Now().Add(writeTimeout)) != nil ||
		json.NewDecoder(io.LimitReader(c, requestBytesMax)).Decode(&r) != nil {
		return
	}
	var profile bytes.Buffer
	var err error
	if r.CPU == 0 {
		runtime.GC() // The profile describes the heap as of the latest collection.
		err = pprof.WriteHeapProfile(&profile)
	} else if err = pprof.StartCPUProfile(&profile); err == nil {
		_ = c.SetReadDeadline(time.Now().Add(r.CPU))
		_, _ = io.Copy(io.Discard, c) // It returns at the deadline, or when the node gives up.
		pprof.StopCPUProfile()
	}
	a := pprofAnswer{Profile: profile.Bytes()}
	if err != nil {
		a.Error = err.Error()
	}
	if c.SetWriteDeadline(time.Now().Add(writeTimeout)) == nil {
		_ = json.NewEncoder(c).Encode(a) //nolint:errchkjson // See above.
	}
}

// ReadPprof returns a CPU profile of a Go worker, or its heap profile if cpu is 0. Its errors are like those of Read.
func ReadPprof(ctx context.Context, worker id.Worker, cpu time.Duration) ([]byte, error) {
	var a pprofAnswer
	if err := ask(ctx, pprofAddress(worker), pprofRequest{CPU: cpu}, &a); err != nil {
		return nil, err
	}
	if a.Error != "" {
		return nil, errors.New(a.Error)
	}
	return a.Profile, nil
}
