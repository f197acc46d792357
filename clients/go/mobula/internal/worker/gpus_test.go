package worker

import (
	"os"
	"strings"
	"testing"
)

func TestProcessKeepsTheGPUsOfItsFirstCall(t *testing.T) { //nolint:paralleltest // It sets environment variables.
	for _, c := range []struct{ visible, keep, ids, after string }{
		{"", "", "0,2", "0,2"},
		{"5, 7,GPU-abc", "", "5,GPU-abc", "5,GPU-abc"},
		{"5,7,9", "True", "5,9", "5,7,9"},
	} {
		t.Setenv(visibleVariable, c.visible)
		t.Setenv(keepVisibleVariable, c.keep)
		var g gpus
		for _, indexes := range [][]uint32{{0, 2}, nil, {0, 2}} { // the constructor of an actor, and its methods
			_, ids, err := g.assign(indexes)
			if after := os.Getenv(visibleVariable); err != nil || strings.Join(ids, ",") != c.ids || after != c.after {
				t.Errorf("%+v: ids %q, variable %q, error %v", c, ids, after, err)
			}
		}
	}
}
