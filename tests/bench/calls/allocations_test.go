//go:build !race

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

func TestMain(m *testing.M) { os.Exit(fixture.Isolated(m.Run)) }

// countersVariable names the directory in which each process has a socket that reports its allocations.
const countersVariable = "MOBULA_TEST_ALLOCATIONS"

// The node and the worker run this program's initialisation, and no test.
var _ = serveCounter(os.Getenv(countersVariable), os.Getenv(takeover.EnvRole))

func serveCounter(dir, role string) net.Listener {
	if dir == "" {
		return nil
	}
	l, err := new(net.ListenConfig).Listen(context.Background(), "unix",
		filepath.Join(dir, role+"-"+strconv.Itoa(os.Getpid())))
	if err != nil {
		panic(err)
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			_, _ = fmt.Fprintln(conn, stats.Mallocs, stats.TotalAlloc) // The test reports a missing answer.
			_ = conn.Close()
		}
	}()
	return l
}

type allocations struct{ count, bytes float64 }

func allocationsOf(t *testing.T, dir, role string) (total allocations) {
	t.Helper()
	sockets, err := filepath.Glob(filepath.Join(dir, role+"*"))
	if len(sockets) == 0 {
		t.Fatalf("no %s reports its allocations: %v", role, err)
	}
	for _, socket := range sockets {
		conn, err := new(net.Dialer).DialContext(t.Context(), "unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		var a allocations
		_, err = fmt.Fscan(conn, &a.count, &a.bytes)
		if _ = conn.Close(); err != nil {
			t.Fatal(err)
		}
		total = allocations{total.count + a.count, total.bytes + a.bytes}
	}
	return total
}

// The limits leave room for reads, writes and growing tables, whose share varies between runs.
func TestAllocations(t *testing.T) {
	limits := map[string]allocations{"driver": {5, 500}, "node": {5, 750}, "worker": {5, 700}}
	dir := t.TempDir()
	t.Setenv(countersVariable, dir)
	defer serveCounter(dir, "driver").Close() //nolint:errcheck // It only stops the counter.
	ctx, stop, err := mobula.Init(t.Context(), mobula.WithCPUs(cpus))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	const calls = 50 * batchSize
	for name, echo := range map[string]func(context.Context, int, ...mobula.Option) mobula.Ref[int]{
		"task": EchoRemote, "actor call": NewMirrorRemote(ctx).EchoRemote,
	} {
		refs, before := make([]mobula.Ref[int], batchSize), make(map[string]allocations)
		run := func() {
			for range calls / batchSize {
				for i := range refs {
					refs[i] = echo(ctx, i)
				}
				if err := expect(ctx, refs, func(i int) int { return i }); err != nil {
					t.Fatal(err)
				}
			}
		}
		run()
		for role := range limits {
			before[role] = allocationsOf(t, dir, role)
		}
		run()
		for role, limit := range limits {
			after := allocationsOf(t, dir, role)
			each := allocations{(after.count - before[role].count) / calls, (after.bytes - before[role].bytes) / calls}
			t.Logf("an empty %s in the %s: %.1f allocations of %.0f bytes", name, role, each.count, each.bytes)
			if each.count > limit.count || each.bytes > limit.bytes {
				t.Errorf("that exceeds %v allocations or %v bytes", limit.count, limit.bytes)
			}
		}
	}
}
