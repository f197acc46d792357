// Houses trains a model of house prices with an asynchronous parameter server, on the synthetic data in sales.csv.
//
//	go run ./examples/houses
package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

const (
	workers  = 4
	steps    = 500
	rate     = 0.01
	testSize = 160 // the number of sales that are left out of training, to measure the error
)

// ParameterServer keeps the weights of a linear model.
//
//mobula:actor
type ParameterServer struct {
	weights []float64
}

// NewParameterServer returns a server whose weights are zero.
func NewParameterServer(size int) *ParameterServer {
	return &ParameterServer{weights: make([]float64, size)}
}

// Push applies a gradient, which may have been computed from older weights, and returns the new weights.
func (s *ParameterServer) Push(gradient []float64) []float64 {
	for i, slope := range gradient {
		s.weights[i] -= rate * slope
	}
	return s.weights
}

// Pull returns the weights.
func (s *ParameterServer) Pull() []float64 { return s.weights }

// Learn pushes gradients of the squared error on a part of the sales. It never waits for other workers.
//
//mobula:remote
func Learn(ctx context.Context, server ParameterServerHandle, sales []Sale) error {
	weights, err := server.PullRemote(ctx).Get(ctx)
	for step := 0; step < steps && err == nil; step++ {
		gradient := make([]float64, len(weights))
		for _, sale := range sales {
			residual := sale.residual(weights)
			for i, feature := range sale.Features {
				gradient[i] += feature * residual / float64(len(sales))
			}
		}
		weights, err = server.PushRemote(ctx, gradient).Get(ctx)
	}
	return err
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	sales, err := readSales()
	if err != nil {
		return err
	}
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()

	server := NewParameterServerRemote(ctx, len(sales[0].Features))
	var learning []mobula.Ref[struct{}]
	for part := range slices.Chunk(sales[testSize:], (len(sales)-testSize)/workers) {
		learning = append(learning, LearnRemote(ctx, server, part))
	}
	for _, ref := range learning {
		if _, err := ref.Get(ctx); err != nil {
			return err
		}
	}
	weights, err := server.PullRemote(ctx).Get(ctx)
	if err != nil {
		return err
	}
	var total float64
	for _, sale := range sales[:testSize] {
		total += math.Abs(sale.residual(weights))
	}
	fmt.Printf("mean error on unseen sales: %.0f\n", total/testSize)
	return nil
}
