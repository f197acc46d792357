package servers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/serve"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/otlp"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func openService(t *testing.T, address string, options ...mobula.InitOption) (context.Context, func()) {
	t.Helper()
	ctx, stop, err := mobula.Init(context.Background(), append(options, mobula.WithAddress(address))...)
	check(t, err)
	t.Cleanup(stop)
	return ctx, stop
}

func restorable(name string, more ...mobula.Option) []mobula.Option {
	return append(more, mobula.Name(name), mobula.Detached(), mobula.MaxRestarts(-1), mobula.GetIfExists())
}

func awaitState(ctx context.Context, t *testing.T, want mobula.ConnectionState) {
	t.Helper()
	wait.Until(t, "the connection is "+string(want), func() bool { return mobula.ConnectionStateOf(ctx) == want })
}

// awaitRestorable waits until a node has stored its first restorable actor, which it does in the background.
func awaitRestorable(ctx context.Context, n *node) {
	n.t.Helper()
	wait.Until(n.t, "the node has kept the program", func() bool {
		// The pattern is valid.
		kept, _ := filepath.Glob(filepath.Join(n.Dir, "programs", strings.Repeat("[0-9a-f]", 64)))
		return len(kept) > 0
	})
	put(ctx, n.t, "a write that follows the actor's spec")
}

func TestADriverReconnectsAndKeepsItsDetachedActors(t *testing.T) {
	t.Parallel()
	n := newNode(t, "up", "--cpus=2")
	n.Host = ""
	ctx, stop := openService(t, n.start().Dir)
	once, _ := openService(t, n.Dir, mobula.WithReconnect(false))
	states := mobula.WatchConnection(ctx)
	created, alias := work.NewShelfRemote(ctx, restorable("shelf")...), work.NewShelfRemote(ctx, restorable("shelf")...)
	replaced := work.NewShelfRemote(ctx, mobula.Name("replaced"), mobula.Detached())
	check(t, errors.Join(alias.WaitReady(ctx), created.WaitReady(ctx), replaced.WaitReady(ctx)))
	awaitRestorable(ctx, n)
	waiting := work.AddRemote(ctx, 1, 2, mobula.Resource("missing", 1))

	n.Kill()
	awaitState(ctx, t, mobula.Reconnecting)
	harness.Fails(t, work.AddRemote(ctx, 1, 2), mobula.NodeLost)
	n.Start()
	awaitState(ctx, t, mobula.Connected)

	harness.Get(t, created.SizesRemote(ctx))
	harness.Get(t, alias.SizesRemote(ctx))
	harness.Fails(t, waiting, mobula.NodeLost)
	harness.Fails(t, work.AddRefs(ctx, waiting, waiting), mobula.NodeLost)
	_, err := mobula.Put(ctx, []mobula.Ref[int]{waiting})
	harness.HasKind(t, err, mobula.NodeLost)
	check(t, work.NewShelfRemote(ctx, restorable("replaced")...).WaitReady(ctx))
	harness.Fails(t, replaced.SizesRemote(ctx), mobula.ActorDied)
	check(t, mobula.Kill(alias))
	harness.Fails(t, created.SizesRemote(ctx), mobula.ActorDied)
	awaitState(once, t, mobula.Closed)
	stop()
	if got := fmt.Sprint(slices.Collect(states)); got != "[connected reconnecting connected closed]" {
		t.Errorf("the states were %s", got)
	}
}

// This test is not parallel, because it sets variables.
func TestServeAnswersAndTracesAfterAReconnection(t *testing.T) {
	collector := otlp.Start(t)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.Endpoint())
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "10")
	n := newNode(t, "up", "--cpus=2")
	n.Host = ""
	ctx, _ := openService(t, n.start().Dir)
	shelves, err := serve.Deploy(ctx, serve.Config{Name: "shelves"}, func(ctx context.Context) work.ShelfHandle {
		return work.NewShelfRemote(ctx)
	})
	check(t, err)
	defer shelves.Close()
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	check(t, err)
	serving, cancel := context.WithCancel(ctx)
	defer cancel()
	served, endpoint := make(chan error, 1), serve.Method(shelves, work.ShelfHandle.MakeRemote)
	go func() {
		served <- serve.HTTP(serving, l, serve.HTTPConfig{}, serve.Routes{"/before": endpoint, "/after": endpoint})
	}()
	post := func(path string) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+l.Addr().String()+path,
			strings.NewReader("1"))
		check(t, err)
		response, err := (&http.Client{Timeout: waitLimit}).Do(request)
		check(t, err)
		if check(t, response.Body.Close()); response.StatusCode != http.StatusOK {
			t.Fatalf("%s has answered with %s", path, response.Status)
		}
	}

	post("/before")
	n.Kill()
	awaitState(ctx, t, mobula.Reconnecting)
	n.Start()
	awaitState(ctx, t, mobula.Connected)
	post("/after")
	wait.Until(t, "the later request has a span", func() bool {
		return strings.Contains(collector.Spans().Tree(), "POST /after")
	})
	cancel()
	check(t, <-served)
}

func TestAServiceLeavesADrainingNodeWithoutAFailedCall(t *testing.T) {
	t.Parallel()
	head := newNode(t, "up", "--cpus=2").start()
	member := head.joiner("--cpus=2").start()
	ctx, _ := openService(t, head.Dir+"-missing,"+member.Dir+","+head.Dir)
	drainUnderLoad(ctx, head, member)
}

// drainUnderLoad drains the node of a service whose actor always has calls, and whose refs always span the move.
func drainUnderLoad(ctx context.Context, head, drained *node) {
	t := head.t
	options := restorable("ledger", mobula.OnNode(head.ID()), mobula.Namespace("tests"))
	// The head owns the actor, so it keeps its state.
	check(t, work.NewLedgerRemote(head.open(), options...).WaitReady(ctx))
	ledger := work.NewLedgerRemote(ctx, options...)
	var served atomic.Int64
	var over atomic.Bool
	var load sync.WaitGroup
	defer load.Wait()
	defer over.Store(true)
	load.Go(func() {
		var sums []mobula.Ref[int]
		for !over.Load() {
			if sums = append(sums, ledger.AddRefs(ctx, work.AddRemote(ctx, 0, 1))); len(sums) < 20 {
				continue
			}
			_, nested := mobula.Put(ctx, []any{sums[1], ledger})
			_, _, waited := mobula.Wait(ctx, sums, 2, 0)
			got, err := work.AddRefs(ctx, sums[0], mobula.Val(0)).Get(ctx)
			if want := served.Add(1); errors.Join(nested, waited, err) != nil || int64(got) != want {
				t.Errorf("call %d has run as call %d: %v", want, got, errors.Join(nested, waited, err))
				return
			}
			sums = slices.Delete(sums, 0, 1)
			time.Sleep(time.Millisecond)
		}
	})
	serveMore := func() {
		want := served.Load() + 50
		wait.Until(t, "requests are served", func() bool { return t.Failed() || served.Load() > want })
	}
	serveMore()
	must(t, "drain", drained.ID(), "--timeout=50s", head.at())
	serveMore()
}

// This test is not parallel, because it sets variables and measures the whole process.
func TestARemoteServiceKeepsNothingOfItsLostSessions(t *testing.T) {
	long.Test(t, "it restarts nodes ten times")
	t.Setenv("MOBULA_BINARY", binary)
	t.Setenv("NO_PROXY", "*")
	t.Setenv("RAY_AUTH_TOKEN", "a-token-that-all-nodes-of-this-test-accept")
	secret := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(secret, []byte(os.Getenv("RAY_AUTH_TOKEN")), 0o600))
	head := newNode(t, "up", "--cpus=2", "--secret-file", secret).start()
	members := make([]*node, 2)
	for i := range members {
		m := newNode(t, "join", head.Host+":6380", "--cpus=1", "--secret-file", secret)
		members[i] = m
		m.Command = append(m.Command, "--dashboard-host", m.Host)
		m.Start()
	}
	ctx, _ := openService(t, "mobula://"+members[0].Host+",mobula://"+members[1].Host)
	shelf := work.NewShelfRemote(ctx, restorable("shelf")...)
	awaitRestorable(ctx, members[0])
	usage := func() (goroutines int, heap uint64) {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return runtime.NumGoroutine(), stats.HeapAlloc
	}
	var goroutines int
	var heap uint64
	for round := range 10 {
		harness.Get(t, shelf.SizesRemote(ctx))
		if put(ctx, t, fmt.Sprint(round)); round == 2 {
			goroutines, heap = usage()
		}
		members[round%2].Kill()
		wait.Until(t, "the service uses the other node", func() bool {
			return mobula.NodeAddress(ctx) == "mobula://"+members[1-round%2].Host
		})
		members[round%2].Start()
	}
	wait.Until(t, "the lost sessions are freed", func() bool {
		g, h := usage()
		t.Logf("%d goroutines and %d bytes, after %d and %d", g, h, goroutines, heap)
		return g <= goroutines && h < heap+256<<10
	})
	runtime.KeepAlive(shelf)
	drainUnderLoad(ctx, head, members[0])
}
