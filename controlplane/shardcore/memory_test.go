package shardcore

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func putKey(client int, key string, value []byte) *mobulav1.Batch {
	return &mobulav1.Batch{ClientId: fmt.Appendf(nil, "%016d", client), Commands: []*mobulav1.Command{{
		Sequence: 1, Kind: &mobulav1.Command_PutKey{PutKey: &mobulav1.PutKey{Namespace: "ns", Key: key, Value: value}},
	}}}
}

func TestMemoryAppliesConcurrentBatchesOnceAndCopiesThem(t *testing.T) {
	t.Parallel()
	const writers = 50
	m := NewMemory(0)
	defer m.Close()
	changed := m.Changed()
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() {
			value := []byte("v")
			for range 2 { // The second batch repeats the request of the first.
				if _, err := m.Apply(t.Context(), putKey(i+1, fmt.Sprint("k", i), value)); err != nil {
					t.Error(err)
				}
			}
			value[0] = 'x'
		})
	}
	wg.Wait()
	<-changed
	events, _, err := m.Changes(0, mobulav1.Table_TABLE_KEYS, "", 1<<20)
	if err != nil || len(events) != writers || m.Status().Applied != 2*writers {
		t.Fatalf("%d changes, %v, after %d entries", len(events), err, m.Status().Applied)
	}
	for _, e := range events {
		if got := string(e.GetRecord().GetKey().GetValue()); got != "v" {
			t.Errorf("a key has the value %q", got)
		}
	}
}

func TestMemoryRefusesInvalidBatchesAndUseAfterClose(t *testing.T) {
	t.Parallel()
	m := NewMemory(0)
	invalid := putKey(1, "k", nil)
	invalid.Commands[0].Kind = nil
	if _, err := m.Apply(t.Context(), invalid); !errors.As(err, new(*state.InvalidError)) || m.Halted() != nil {
		t.Errorf("an invalid batch: %v; halted: %v", err, m.Halted())
	}
	m.Close()
	<-m.Closing()
	if _, err := m.Apply(t.Context(), putKey(1, "k", nil)); !errors.Is(err, ErrClosed) {
		t.Errorf("a write after Close: %v", err)
	}
	if _, err := m.Linearizable(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("a read after Close: %v", err)
	}
}
