//go:build !mobula_thin

package mobula_test

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
)

func ExamplePut() {
	ref := must(mobula.Put(ctx, 6))
	defer ref.Release()
	fmt.Println(demo.SquareRefs(ctx, ref).Get(ctx))
	// Output:
	// 36 <nil>
}

func ExampleVal() {
	fmt.Println(demo.SquareRefs(ctx, mobula.Val(5)).Get(ctx))
	// Output:
	// 25 <nil>
}

func ExampleRef_Get() {
	ref := demo.SquareRemote(ctx, 3)
	fmt.Println(ref.Get(ctx))
	fmt.Println(ref.Ready(), len(ref.ID()))
	// Output:
	// 9 <nil>
	// true 40
}

func ExampleRef_View() {
	ref := must(mobula.Put(ctx, make([]float64, 100_000)))
	defer ref.Release()
	check(ref.View(ctx, func(numbers []float64) error {
		fmt.Println(len(numbers)) // The slice is in shared memory.
		return nil
	}))
	// Output:
	// 100000
}

func ExampleWait() {
	slow := demo.BlockRemote(ctx, mobula.CPU(0))
	ready, rest, err := mobula.Wait(ctx, []mobula.AnyRef{slow, demo.SquareRemote(ctx, 2)}, 1, 0)
	fmt.Println(len(ready), len(rest), err)
	check(mobula.Cancel(slow))
	// Output:
	// 1 1 <nil>
}

func ExampleCancel() {
	ref := demo.BlockRemote(ctx)
	check(mobula.Cancel(ref))
	_, err := ref.Get(ctx)
	fmt.Println(kind(err))
	// Output:
	// Cancelled
}

func ExampleCancelForce() {
	ref := demo.BlockRemote(ctx, mobula.IsolateProcess())
	check(mobula.CancelForce(ref))
	_, err := ref.Get(ctx)
	fmt.Println(kind(err))
	// Output:
	// Cancelled
}

func ExampleExplain() {
	first := demo.BlockRemote(ctx, mobula.CPU(0))
	fmt.Println(must(mobula.Explain(ctx, first)) != "")
	check(mobula.Cancel(first))
	// Output:
	// true
}

func ExampleStream_All() {
	for n, err := range demo.CountRemote(ctx, 3).All(ctx) {
		fmt.Println(n, err)
	}
	// Output:
	// 1 <nil>
	// 2 <nil>
	// 3 <nil>
}

func ExampleStream_Refs() {
	for ref, err := range demo.CountRemote(ctx, 2).Refs(ctx) {
		check(err)
		fmt.Println(demo.SquareRefs(ctx, ref, mobula.CPU(0)).Get(ctx))
	}
	// Output:
	// 1 <nil>
	// 4 <nil>
}

func ExampleBackpressure() {
	stream := demo.CountRemote(ctx, 1_000_000, mobula.Backpressure(2))
	defer stream.Close()
	for n, err := range stream.All(ctx) {
		if check(err); n == 3 {
			fmt.Println(n)
			break
		}
	}
	// Output:
	// 3
}

func ExampleTensorOf() {
	tensor := mobula.TensorOf([]float32{1, 2, 3, 4, 5, 6}, 2, 3)
	fmt.Println(mobula.Elements[float32](must(must(mobula.Put(ctx, tensor)).Get(ctx))))
	// Output:
	// [1 2 3 4 5 6] <nil>
}

func ExampleError() {
	_, err := demo.ReadFileRemote(ctx, "/no/such/file").Get(ctx)
	if e, ok := errors.AsType[*mobula.Error](err); ok {
		fmt.Println(e.Kind, e.Reason, e.Execution, errors.Is(err, fs.ErrNotExist))
	}
	// Output:
	// TaskFailed NoReason executed and failed true
}

func ExampleRetryErrors() {
	fmt.Println(demo.FlakyRemote(ctx, mobula.RetryErrors(), mobula.MaxRetries(1), mobula.RetryDelay(0)).Get(ctx))
	// Output:
	// 2 <nil>
}

func ExampleRegisterSentinel() {
	// Package demo has: var _ = mobula.RegisterSentinel("demo.ErrBusy", ErrBusy)
	fmt.Println(demo.FlakyRemote(ctx, mobula.RetryErrors("demo.ErrBusy"), mobula.RetryDelay(0)).Get(ctx))
	// Output:
	// 2 <nil>
}

func ExampleRegisterError() {
	// Package demo has: var _ = mobula.RegisterError[*LimitError]("demo.LimitError")
	_, err := demo.LimitedRemote(ctx).Get(ctx)
	if limit, ok := errors.AsType[*demo.LimitError](err); ok {
		fmt.Println(limit.PerSecond)
	}
	fmt.Println(demo.LimitedRemote(ctx, mobula.RetryErrors("demo.LimitError"), mobula.RetryDelay(0)).Get(ctx))
	// Output:
	// 10
	// 2 <nil>
}

func ExampleCPU() {
	fmt.Println(must(demo.InfoRemote(ctx, mobula.CPU(0.5), mobula.Memory(1000)).Get(ctx)).Resources["CPU"])
	// Output:
	// 0.5
}

func ExampleGPU() {
	fmt.Println(must(demo.InfoRemote(ctx, mobula.GPU(1)).Get(ctx)).GPUs)
	// Output:
	// [0]
}

func ExampleResource() {
	fmt.Println(zoneOf(demo.InfoRemote(ctx, mobula.Resource("disk", 1))))
	// Output:
	// b
}

func ExampleEnv() {
	fmt.Println(demo.GetenvRemote(ctx, "MODE", mobula.Env("MODE", "fast")).Get(ctx))
	// Output:
	// fast <nil>
}
