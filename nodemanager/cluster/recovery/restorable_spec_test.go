package recovery

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

func TestASpecOfANewerFormatIsNotRead(t *testing.T) {
	t.Parallel()
	if _, err := decodeOwnerless(kernel.MustEncode(&mobulav1.DetachedActor{Version: specVersion + 1})); err == nil {
		t.Error("the spec was decoded")
	}
}
