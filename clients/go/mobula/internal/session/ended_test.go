package session

import (
	"errors"
	"io"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/nodetest"
)

func TestWhoFindsTheConnectionEndedBeforeTheSessionDoesIsToldThatItIsLost(t *testing.T) {
	t.Parallel()
	_, nc := nodetest.New(t)
	s, err := Open(t.Context(), nc, Config{Hello: new(mobulav1.Hello)})
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock() // until it is unlocked the session cannot take note
	s.conn.Fail(io.ErrClosedPipe)
	err = s.putLocked(new(mobulav1.Put), 0)
	s.mu.Unlock()
	if lost, ok := errors.AsType[*LostError](err); !ok ||
		lost.Value.GetKind() != mobulav1.ErrorKind_ERROR_KIND_NODE_LOST {
		t.Errorf("put: %v, want that the node is lost", err)
	}
	<-s.Done()
}
