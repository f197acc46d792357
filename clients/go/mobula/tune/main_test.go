//go:build !mobula_thin

package tune_test

import (
	"context"
	"log"
	"os"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

// ctx carries the session that all examples share. Its node has 2 CPUs.
var ctx context.Context

func TestMain(m *testing.M) {
	mobula.Takeover()
	os.Exit(fixture.Isolated(func() int { return runInSession(m) }))
}

// runInSession runs the tests and examples while their session is open.
func runInSession(m *testing.M) int {
	shared, stop, err := mobula.Init(context.Background(), mobula.WithCPUs(2))
	check(err)
	ctx = shared //nolint:fatcontext // It is set once.
	defer stop()
	return m.Run()
}

func check(err error) {
	if err != nil {
		log.Panicf("%+v", err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
