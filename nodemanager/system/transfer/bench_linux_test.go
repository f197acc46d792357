//go:build !portable

package transfer

import (
	"bufio"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

// benchBytes is how long the value of the benchmark is.
const benchBytes = 1 << 30

// otherVariable makes TestOtherProcess the other node of the benchmark; it names the file with the certificate of both.
const otherVariable = "MOBULA_TRANSFER_BENCH"

// BenchmarkGigabyte copies a value between two processes over loopback in three ways, one after another in each round,
// so that what else the machine does hits all of them: over two plain connections, over two of TLS, and with Fetch. It
// reports their medians, and the processor time of both processes for a gigabyte, which says more on a machine that
// others use. The cipher's part is beside them.
//
//	go test -run - -bench Gigabyte -benchtime 10x ./nodemanager/system/transfer
func BenchmarkGigabyte(b *testing.B) {
	addrs, cfg, pid := otherProcess(b)
	to, err := unix.Mmap(-1, 0, benchBytes, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_SHARED|unix.MAP_ANON|unix.MAP_POPULATE)
	if err != nil {
		b.Fatal(err)
	}
	defer unix.Munmap(to) //nolint:errcheck // the process ends
	client := NewClient(b.Context(), dialer(addrs[2], cfg), Config{})
	defer client.Close() //nolint:errcheck // it returns none
	ways := []struct {
		name string
		copy func() error
	}{
		{"plain", func() error { return twoStreams(b.Context(), dialer(addrs[0], nil), to) }},
		{"tls", func() error { return twoStreams(b.Context(), dialer(addrs[1], cfg), to) }},
		{"fetch", func() error { return client.Fetch(b.Context(), object(0), to) }},
	}
	wall, cpu := make([]series, len(ways)), make([]series, len(ways))
	var sealing series
	for b.Loop() {
		for i, w := range ways {
			began, used := time.Now(), processorTime(b, pid)
			if err := w.copy(); err != nil {
				b.Fatal(w.name, err)
			}
			wall[i] = append(wall[i], time.Since(began))
			cpu[i] = append(cpu[i], processorTime(b, pid)-used)
		}
		sealing = append(sealing, sealingTime(b, to))
	}
	b.ReportMetric(0, "ns/op")
	for i, w := range ways {
		b.ReportMetric(1/wall[i].perGB(), w.name+"-GB/s")
		b.ReportMetric(cpu[i].perGB(), w.name+"-cpu-s/GB")
	}
	b.ReportMetric(2*sealing.perGB(), "cipher-cpu-s/GB") // one node encrypts, the other decrypts
	b.ReportMetric(100*wall[0].perGB()/wall[2].perGB(), "fetch-%-of-plain")
}

// series is how long a copy took, in each round.
type series []time.Duration

// perGB returns the median in seconds for a gigabyte.
func (s series) perGB() float64 {
	slices.Sort(s)
	return s[len(s)/2].Seconds() / (benchBytes / 1e9)
}

// processorTime returns what this process and another one have used.
func processorTime(b *testing.B, pid int) time.Duration {
	b.Helper()
	var own, other unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &own); err != nil {
		b.Fatal(err)
	}
	// The clock of a process, see clock_getcpuclockid(3).
	if err := unix.ClockGettime(int32(^pid<<3|2), &other); err != nil {
		b.Fatal(err)
	}
	return time.Duration(own.Nano() + other.Nano())
}

// sealingTime returns the processor time of encrypting a value in records of TLS, without anything around it.
func sealingTime(b *testing.B, value []byte) time.Duration {
	b.Helper()
	block, err := aes.NewCipher(make([]byte, 16))
	if err != nil {
		b.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		b.Fatal(err)
	}
	const record = 16 << 10
	out, nonce := make([]byte, 0, record+gcm.Overhead()), make([]byte, gcm.NonceSize())
	used := processorTime(b, os.Getpid())
	for at := 0; at < len(value); at += record {
		gcm.Seal(out, nonce, value[at:at+record], nil)
	}
	return (processorTime(b, os.Getpid()) - used) / 2 // it was counted as this process and as the other
}

// dialer connects with TLS, or without when cfg is nil.
func dialer(addr string, cfg *tls.Config) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		if cfg == nil {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
		return (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", addr)
	}
}

// twoStreams reads each half of the value over a connection of its own.
func twoStreams(ctx context.Context, dial func(context.Context) (net.Conn, error), to []byte) error {
	errs := make([]error, 2)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			nc, err := dial(ctx)
			if err != nil {
				errs[i] = err
				return
			}
			defer nc.Close() //nolint:errcheck // it was only read
			if err := binary.Write(nc, binary.LittleEndian, uint64(i)); err != nil {
				errs[i] = err
				return
			}
			_, errs[i] = io.ReadFull(nc, to[i*benchBytes/2:(i+1)*benchBytes/2])
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// otherProcess starts the node that has the value. It listens on an address for each way.
func otherProcess(b *testing.B) (addrs []string, cfg *tls.Config, pid int) {
	b.Helper()
	cfg = mutual(b)
	key, err := x509.MarshalPKCS8PrivateKey(cfg.Certificates[0].PrivateKey)
	if err != nil {
		b.Fatal(err)
	}
	file := filepath.Join(b.TempDir(), "node.pem")
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cfg.Certificates[0].Certificate[0]}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, both, 0o600); err != nil {
		b.Fatal(err)
	}
	cmd := exec.CommandContext(b.Context(), os.Args[0], "-test.run", "^TestOtherProcess$")
	cmd.Env = append(os.Environ(), otherVariable+"="+file)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		b.Fatal(err)
	}
	return strings.Fields(line), cfg, cmd.Process.Pid
}

// TestOtherProcess is the other node of BenchmarkGigabyte. It ends when it is killed.
func TestOtherProcess(t *testing.T) { //nolint:paralleltest // it is no test
	file := os.Getenv(otherVariable)
	if file == "" {
		t.Skip("it belongs to a benchmark")
	}
	own, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		t.Fatal(err)
	}
	cfg := trusting(t, own)
	value, err := memory()
	if err != nil {
		t.Fatal(err)
	}
	mapped, err := unix.Mmap(int(value.Fd()), 0, benchBytes, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		t.Fatal(err)
	}
	serve := []func(net.Conn) error{
		func(nc net.Conn) error { return sendHalf(nc, mapped) },
		func(nc net.Conn) error { return sendHalf(tls.Server(nc, cfg), mapped) },
		func(nc net.Conn) error {
			return Serve(tls.Server(tlsbatch.Beneath(nc), cfg), func(context.Context, Key) (Source, error) {
				return Source{File: value, Size: benchBytes}, nil
			})
		},
	}
	var wg sync.WaitGroup
	for _, f := range serve {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		fmt.Print(l.Addr(), " ")
		wg.Go(func() {
			for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
				go func() {
					if err := f(nc); err != nil {
						fmt.Fprintln(os.Stderr, err)
					}
				}()
			}
		})
	}
	fmt.Println()
	wg.Wait()
}

// memory returns a file in memory with a value.
func memory() (*os.File, error) {
	fd, err := unix.MemfdCreate("value", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "value")
	piece := noise(1, 1<<20)
	for at := int64(0); at < benchBytes; at += int64(len(piece)) {
		if _, err := f.WriteAt(piece, at); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// sendHalf answers on a connection of twoStreams.
func sendHalf(nc net.Conn, value []byte) error {
	defer nc.Close() //nolint:errcheck // the other side has what it wants
	var half uint64
	if err := binary.Read(nc, binary.LittleEndian, &half); err != nil {
		return err
	}
	for rest := value[half*benchBytes/2 : (half+1)*benchBytes/2]; len(rest) > 0; rest = rest[1<<20:] {
		if _, err := nc.Write(rest[:1<<20]); err != nil {
			return err
		}
	}
	return nil
}
