// Speller corrects words over HTTP. It uses package serve to spread requests over two replicas of an actor.
//
//	go run ./examples/speller &
//	curl -d '"akter"' 127.0.0.1:8000/correct
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/serve"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Speller is an actor that corrects words with a fixed dictionary.
//
//mobula:actor
type Speller struct{ words []string }

// NewSpeller returns a speller with the given dictionary.
func NewSpeller(words []string) *Speller { return &Speller{words: words} }

// Correct returns the most similar word in the dictionary.
func (s *Speller) Correct(word string) (string, error) {
	if word == "" {
		return "", &serve.StatusError{Status: http.StatusUnprocessableEntity, Text: "The word is empty."}
	}
	return slices.MinFunc(s.words, func(a, b string) int { return distance(a, word) - distance(b, word) }), nil
}

// distance counts the positions at which two words differ.
func distance(a, b string) int {
	n := max(len(a), len(b))
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			n--
		}
	}
	return n
}

func main() {
	address := flag.String("listen", "127.0.0.1:8000", "the address to serve")
	flag.Parse()
	l, err := net.Listen("tcp", *address)
	if err == nil {
		err = run(context.Background(), l)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// run serves until ctx is done or the user presses Ctrl-C.
func run(ctx context.Context, l net.Listener) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	speller, err := serve.Deploy(ctx,
		serve.Config{Name: "speller", Replicas: 2}, func(ctx context.Context) SpellerHandle {
			return NewSpellerRemote(ctx, []string{"actor", "task", "object", "replica"})
		})
	if err != nil {
		return err
	}
	defer speller.Close()
	ctx, release := signal.NotifyContext(ctx, os.Interrupt)
	defer release()
	return serve.HTTP(ctx, l, serve.HTTPConfig{}, serve.Routes{
		"/correct": serve.Method(speller, SpellerHandle.CorrectRemote),
	})
}
