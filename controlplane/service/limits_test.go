package service

import (
	"testing"

	"github.com/mobula-dev/mobula/controlplane/state"
)

func TestOneServerAllowsTheWatchesOfTheLargestCluster(t *testing.T) {
	t.Parallel()
	if got := New(nil, nil, 0).maxStreams; got <= 4*state.MaxLiveNodes {
		t.Errorf("the limit is %d streams", got)
	}
}
