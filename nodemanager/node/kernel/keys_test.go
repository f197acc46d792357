package kernel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestReadActorTellsAMissingRecordFromAFailedRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		recorded, missing := id.Actor{0xac, 1}, id.Actor{0xac, 2}
		nodetest.LoseActor(recorded, w)
		if a, err := kernel.ReadActor(t.Context(), w.N.Shared, recorded); err != nil ||
			string(a.GetActorId()) != string(recorded[:]) {
			t.Errorf("the recorded actor: %v, %v", a, err)
		}
		if a, err := kernel.ReadActor(t.Context(), w.N.Shared, missing); a != nil || err != nil {
			t.Errorf("the missing actor: %v, %v", a, err)
		}
		defer w.Control.Hold()()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if a, err := kernel.ReadActor(ctx, w.N.Shared, recorded); a != nil || err == nil {
			t.Errorf("without a control plane: %v, %v", a, err)
		}
	})
}
