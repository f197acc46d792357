//go:build !mobula_thin

package mobula_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
)

func ExampleInit() {
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithCPUs(1))
	check(err)
	defer stop()
	fmt.Println(demo.SquareRemote(ctx, 7).Get(ctx))
	// Output:
	// 49 <nil>
}

func ExampleWithAddress() {
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithAddress(address))
	check(err)
	defer stop()
	fmt.Println(len(must(mobula.ListNodes(ctx))), "nodes")
	// Output:
	// 2 nodes
}

func ExampleInitOption() {
	ctx, stop, err := mobula.Init(context.Background(),
		mobula.WithCPUs(2), mobula.WithGPUs(1), mobula.WithMemory(1<<30), mobula.WithResource("licence", 3),
		mobula.WithStoreBytes(64<<20), mobula.WithSpillDir(os.TempDir()), mobula.WithSpillBytes(1<<30),
		mobula.WithNamespace("shop"), mobula.WithWorkerEnv("MODE", "test"), mobula.WithOutput(io.Discard),
	)
	check(err)
	defer stop()
	total, _, err := mobula.Resources(ctx)
	fmt.Println(total["CPU"], total["GPU"], total["licence"], err)
	fmt.Println(demo.GetenvRemote(ctx, "MODE").Get(ctx))
	// Output:
	// 2 1 3 <nil>
	// test <nil>
}

func ExampleWithWorkingDir() {
	dir := must(os.MkdirTemp("", "job"))
	check(os.WriteFile(filepath.Join(dir, "greeting.txt"), []byte("hello"), 0o600))
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithAddress(address), mobula.WithWorkingDir(dir))
	check(err)
	defer stop()
	check(os.RemoveAll(dir)) // The workers use copies.
	for _, zone := range []string{"a", "b"} {
		fmt.Println(demo.ReadFileRemote(ctx, "greeting.txt", mobula.LabelSelector("zone", zone)).Get(ctx))
	}
	// Output:
	// hello <nil>
	// hello <nil>
}

func ExampleVersion() {
	fmt.Println(strings.HasPrefix(mobula.Version(), "v"))
	// Output:
	// true
}

func ExampleTask() {
	// demo.Info calls mobula.Task.
	info := must(demo.InfoRemote(ctx).Get(ctx))
	_, inTask := mobula.Task(ctx)
	fmt.Println(path.Base(info.Function), info.Attempt, inTask)
	// Output:
	// demo.Info 1 false
}

func ExampleResources() {
	total, _, err := mobula.Resources(ctx)
	fmt.Println(total["CPU"] >= 2, err)
	// Output:
	// true <nil>
}

func ExampleListNodes() {
	for _, node := range must(mobula.ListNodes(ctx)) {
		fmt.Println(node.Labels["zone"], node.State, node.Total["CPU"])
	}
	// Output:
	// b ALIVE 1
	// a ALIVE 2
}

func ExampleListActors() {
	calculator := demo.NewCalculatorRemote(ctx, mobula.Name("listed"), mobula.Label("team", "search"),
		mobula.OnNode(nodeIn("a")))
	check(calculator.WaitReady(ctx))
	actors, err := mobula.ListActors(ctx, mobula.Filter{Contains: "Calculator"})
	if !errors.Is(err, mobula.ErrIncomplete) { // A partial list will do here.
		check(err)
	}
	for _, actor := range actors {
		if actor.ID == calculator.ID() {
			fmt.Println(actor.Name, actor.Labels)
		}
	}
	check(mobula.Kill(calculator))
	// Output:
	// listed map[team:search]
}

func ExampleListTasks() {
	ref := demo.ReadFileRemote(ctx, "/no/such/file", mobula.Name("listed"), mobula.OnNode(nodeIn("a")))
	_, _ = ref.Get(ctx)
	tasks, err := mobula.ListTasks(ctx, mobula.Filter{State: "FAILED", Contains: "ReadFile"})
	if !errors.Is(err, mobula.ErrIncomplete) { // A partial list will do here.
		check(err)
	}
	for _, task := range tasks {
		fmt.Println(task.Name, task.State, strings.Contains(task.Error, "no such file"))
	}
	ref.Release()
	// Output:
	// listed FAILED true
}

func ExampleCounter() {
	// Define metrics in package variables.
	orders := mobula.NewCounter("shop_orders_total", "Orders that were taken.", "product")
	orders.Add(ctx, 1, "apple")
	// Output:
}

func ExampleGauge() {
	queued := mobula.NewGauge("shop_queue_length", "Customers who wait.")
	queued.Set(ctx, 3)
	// Output:
}

func ExampleHistogram() {
	latency := mobula.NewHistogram("shop_order_seconds", "The time for one order.", []float64{0.1, 1, 10})
	latency.Observe(ctx, 0.25)
	// Output:
}

func ExamplePutKey() {
	first := must(mobula.PutKey(ctx, "colour", []byte("red")))
	fmt.Println(must(mobula.PutKey(ctx, "colour", []byte("blue"))) > first)
	// Output:
	// true
}

func ExampleGetKey() {
	must(mobula.PutKey(ctx, "size", []byte("large")))
	fmt.Printf("%s\n", must(mobula.GetKey(ctx, "size")).Value)
	// Output:
	// large
}

func ExamplePutKeyIfAbsent() {
	must(mobula.PutKeyIfAbsent(ctx, "leader", []byte("Ann")))
	_, err := mobula.PutKeyIfAbsent(ctx, "leader", []byte("Bob"))
	fmt.Println(kind(err))
	// Output:
	// AlreadyExists
}

func ExampleCompareAndSetKey() {
	version := must(mobula.PutKey(ctx, "owner", []byte("Ann")))
	must(mobula.CompareAndSetKey(ctx, "owner", []byte("Bob"), version))
	_, err := mobula.CompareAndSetKey(ctx, "owner", []byte("Carl"), version)
	fmt.Println(kind(err))
	// Output:
	// AlreadyExists
}

func ExampleDeleteKey() {
	must(mobula.PutKey(ctx, "draft", []byte("text")))
	check(mobula.DeleteKey(ctx, "draft"))
	_, err := mobula.GetKey(ctx, "draft")
	fmt.Println(kind(err))
	// Output:
	// NotFound
}

func ExampleListKeys() {
	must(mobula.PutKey(ctx, "fruit/pear", []byte("4")))
	must(mobula.PutKey(ctx, "fruit/apple", []byte("3")))
	for _, entry := range must(mobula.ListKeys(ctx, "fruit/")) {
		fmt.Println(entry.Key)
	}
	// Output:
	// fruit/apple
	// fruit/pear
}
