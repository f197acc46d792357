//go:build !mobula_thin

package tune_test

import (
	"context"
	"log"
	"os"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// ctx carries the session that all examples share. Its node has 2 CPUs.
var ctx context.Context

func TestMain(m *testing.M) {
	mobula.Takeover()
	shared, stop, err := mobula.Init(context.Background(), mobula.WithCPUs(2))
	check(err)
	ctx = shared //nolint:fatcontext // It is set once.
	code := m.Run()
	stop()
	os.Exit(code)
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
