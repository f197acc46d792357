package transfer

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
)

func TestAFetchWaitsForANodeThatIsStillReceiving(t *testing.T) {
	t.Parallel()
	data, key := noise(1, 1000), Key{Kind: KindObject, ID: [20]byte{1}, Stamp: 9, Relay: true}
	relayed, requests := NewDownload(int64(len(data)), new(atomic.Uint64)), new(atomic.Int32)
	relayed.Into(data)
	relay := (&node{find: func(_ context.Context, got Key) (Source, error) {
		if got != key {
			return Source{}, ErrGone
		}
		if requests.Add(1) == 3 { // The first two requests have been answered with "not yet".
			relayed.add(0, len(data))
		}
		return relayed.Source(), nil
	}}).start(t)
	client, got := relay.client(Config{}), make([]byte, len(data))
	if err := client.Fetch(t.Context(), key, got); err != nil || !bytes.Equal(got, data) {
		t.Errorf("other bytes have arrived, error %v", err)
	}
	relayed.Close(ErrGone)
	if err := client.Fetch(t.Context(), key, got); !errors.Is(err, ErrGone) {
		t.Errorf("a closed download gives the error %v", err)
	}
}
