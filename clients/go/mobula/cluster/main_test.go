//go:build !mobula_thin

package cluster_test

import (
	"log"
	"os"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

func TestMain(m *testing.M) {
	mobula.Takeover()
	check(os.Unsetenv(fixture.LeaseVariable))
	os.Exit(fixture.Isolated(m.Run))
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
