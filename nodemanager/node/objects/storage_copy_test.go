package objects

import (
	"math"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/segment"
)

func TestABlockIsCopiedOnlyWithinItsSegment(t *testing.T) {
	t.Parallel()
	const length = 1 << 20
	s, err := segment.AllocateForWriter("test", length)
	if err != nil {
		t.Fatal(err)
	}
	defer s.File().Close() //nolint:errcheck // It is only memory.
	last := &mobulav1.Block{Offset: length - 3, Size: 3}
	if _, err := copyBlock(s.File(), last, []byte("abc")); err != nil {
		t.Fatal(err)
	}
	for _, b := range []*mobulav1.Block{
		{Offset: length - 2, Size: 3}, {Offset: math.MaxUint64, Size: 3}, {Size: blockCopyBytesMax + 1},
	} {
		for _, data := range []string{"", "xyz"} {
			if _, err := copyBlock(s.File(), b, []byte(data)); err == nil {
				t.Errorf("block %v with data %q was copied", b, data)
			}
		}
	}
	if _, err := copyBlock(nil, last, nil); err == nil {
		t.Error("a segment that the session does not have was read")
	}
	if data, err := copyBlock(s.File(), last, nil); string(data) != "abc" || err != nil {
		t.Errorf("got %q, %v", data, err)
	}
}
