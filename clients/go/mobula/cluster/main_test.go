//go:build !mobula_thin

package cluster_test

import (
	"log"
	"os"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

func TestMain(m *testing.M) {
	mobula.Takeover()
	check(os.Setenv("MOBULA_TEST_LEASE", "30s")) // A busy machine may stall a node for longer than the usual lease.
	os.Exit(m.Run())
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
