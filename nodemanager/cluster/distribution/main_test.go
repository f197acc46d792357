package distribution_test

import (
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }
