// Echo calls two remote functions, and passes the result of the first to the second. echo.py and echo.ts do the same.
//
//	go run ./examples/echo
package main

import (
	"context"
	"fmt"
	"log"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Echo returns its argument.
//
//mobula:remote
func Echo(text string) string { return text }

// Ohce returns its argument reversed.
//
//mobula:remote
func Ohce(text string) string {
	runes := []rune(text)
	slices.Reverse(runes)
	return string(runes)
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	echoed := EchoRemote(ctx, "Hello, 世界") // returns a ref at once
	reversed := OhceRefs(ctx, echoed)      // runs when the result of Echo is ready
	for _, ref := range []mobula.Ref[string]{echoed, reversed} {
		text, err := ref.Get(ctx)
		if err != nil {
			return err
		}
		fmt.Println(text)
	}
	return nil
}
