// Submitted is the Go program that clients/python/tests/submissions/test_submissions.py submits. It prints what a task
// on the node with the resource "far" sees of the submission's runtime environment.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Look returns the variable STAGE, the file data.txt and the working directory.
//
//mobula:remote
func Look() ([]string, error) {
	data, err := os.ReadFile("data.txt")
	if err != nil {
		return nil, err
	}
	dir, err := os.Getwd()
	return []string{os.Getenv("STAGE"), string(data), dir}, err
}

func main() {
	if err := run(context.Background()); err != nil {
		panic(err)
	}
}

func run(ctx context.Context) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	seen, err := LookRemote(ctx, mobula.Resource("far", 1)).Get(ctx)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(os.Stdout, seen[0], seen[1], seen[2])
	return err
}
