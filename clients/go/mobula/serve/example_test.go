//go:build !mobula_thin

package serve_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
	"github.com/mobula-dev/mobula/clients/go/mobula/serve"
)

// newCalculator creates one replica.
func newCalculator(ctx context.Context) demo.CalculatorHandle { return demo.NewCalculatorRemote(ctx) }

func ExampleDeploy() {
	calculators := must(serve.Deploy(ctx,
		serve.Config{Name: "calculator", Replicas: 2}, func(ctx context.Context) demo.CalculatorHandle {
			return demo.NewCalculatorRemote(ctx)
		}))
	defer calculators.Close()
	fmt.Println(calculators.Counts().Running, "replicas")
	// Output:
	// 2 replicas
}

func ExampleMethod() {
	calculators := must(serve.Deploy(ctx, serve.Config{Name: "calculator"}, newCalculator))
	square := serve.Method(calculators, demo.CalculatorHandle.SquareRemote)
	fmt.Println(square.Call(ctx, 4))
	calculators.Close()
	_, err := square.Call(ctx, 4)
	fmt.Println(errors.Is(err, serve.ErrClosed))
	// Output:
	// 16 <nil>
	// true
}

func ExampleBatched() {
	calculators := must(serve.Deploy(ctx, serve.Config{Name: "calculator"}, newCalculator))
	defer calculators.Close()
	// SquareAll takes and returns a slice.
	square := serve.Batched(calculators, demo.CalculatorHandle.SquareAllRemote, 8)
	squares := make([]int, 5)
	var calls sync.WaitGroup
	for i := range squares {
		calls.Go(func() { squares[i] = must(square.Call(ctx, i)) })
	}
	calls.Wait()
	fmt.Println(squares)
	// Output:
	// [0 1 4 9 16]
}

func ExampleDeployment_Do() {
	calculators := must(serve.Deploy(ctx, serve.Config{Name: "calculator"}, newCalculator))
	defer calculators.Close()
	err := calculators.Do(ctx, func(replica demo.CalculatorHandle) error {
		_, err := replica.OpenRemote(ctx).Get(ctx) // Open has no parameter, so serve.Method does not fit it.
		return err
	})
	fmt.Println(err)
	// Output:
	// <nil>
}

func ExampleDeployment_Update() {
	calculators := must(serve.Deploy(ctx, serve.Config{Name: "calculator"}, newCalculator))
	defer calculators.Close()
	add := serve.Method(calculators, demo.CalculatorHandle.AddRemote)
	fmt.Println(add.Call(ctx, 5))
	check(calculators.Update(ctx, newCalculator))
	fmt.Println(add.Call(ctx, 1)) // The new replica starts with a total of 0.
	// Output:
	// 5 <nil>
	// 1 <nil>
}

func ExampleHTTP() {
	calculators := must(serve.Deploy(ctx, serve.Config{Name: "calculator"}, newCalculator))
	defer calculators.Close()
	routes := serve.Routes{"/square": serve.Method(calculators, demo.CalculatorHandle.SquareRemote)}
	listener := must(new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0"))
	serving, stop := context.WithCancel(ctx)
	var server sync.WaitGroup
	server.Go(func() { check(serve.HTTP(serving, listener, serve.HTTPConfig{}, routes)) })
	defer server.Wait()
	defer stop()

	request := must(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+listener.Addr().String()+"/square",
		strings.NewReader("12")))
	response, err := http.DefaultClient.Do(request)
	check(err)
	fmt.Println(response.Status, string(must(io.ReadAll(response.Body))))
	check(response.Body.Close())
	// Output:
	// 200 OK 144
}
