// Reviews is a Go web service that calls two other languages. A TypeScript task splits a text into sentences, and a
// Python model rates each sentence. README.md says how to run it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/examples/reviews/sentiment"
	"github.com/mobula-dev/mobula/examples/reviews/text"
)

// The JSON files are the schemas of sentiment.py and text.ts. README.md says how to generate them.
//
//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen -go . sentiment.json text.json

// reviewMax is the maximum size of a review in bytes.
const reviewMax = 64 << 10

// verdict is the rating of one sentence in a response.
type verdict struct {
	Sentence string   `json:"sentence"`
	Good     float64  `json:"good"`
	Because  []string `json:"because"`
}

func main() {
	mobula.Takeover() // does not return if this process was started as a worker or a node
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	address := "127.0.0.1:8080"
	if len(os.Args) > 1 {
		address = os.Args[1]
	}
	return serve(ctx, address, os.Stdout)
}

// serve handles HTTP requests until ctx is done.
func serve(ctx context.Context, address string, out io.Writer) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	s := service{ctx: ctx, model: sentiment.NewModelRemote(ctx)}
	if err := s.model.WaitReady(ctx); err != nil {
		return fmt.Errorf("start the model: %w", err)
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	if _, err := fmt.Fprintf(out, "curl -d 'It works. The box was open.' http://%s/\n", l.Addr()); err != nil {
		return fmt.Errorf("print the address: %w", err)
	}
	server := http.Server{Handler: s, ReadHeaderTimeout: 5 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

// service answers requests.
type service struct {
	ctx   context.Context //nolint:containedctx // it carries the Mobula session, which a request's context lacks
	model sentiment.ModelHandle
}

// ServeHTTP rates the review in the body of the request.
func (s service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	review, err := io.ReadAll(http.MaxBytesReader(w, r.Body, reviewMax))
	if err != nil {
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
		return
	}
	verdicts, err := s.judge(r.Context(), string(review))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(verdicts); err != nil {
		log.Printf("answer: %v", err) // the client has disconnected
	}
}

// judge rates each sentence of a review. It submits all calls of the model before it waits for any result, and stops
// waiting when ctx is done.
func (s service) judge(ctx context.Context, review string) ([]verdict, error) {
	sentences, err := text.SentencesRemote(s.ctx, review, "en").Get(ctx)
	if err != nil {
		return nil, err
	}
	judgements := make([]mobula.Ref[sentiment.Judgement], len(sentences))
	for i, sentence := range sentences {
		judgements[i] = s.model.JudgeRemote(s.ctx, sentence)
	}
	verdicts := make([]verdict, len(sentences))
	for i, sentence := range sentences {
		j, err := judgements[i].Get(ctx)
		if err != nil {
			return nil, err
		}
		verdicts[i] = verdict{Sentence: sentence, Good: j.Good, Because: j.Because}
	}
	return verdicts, nil
}
