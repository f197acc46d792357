package kernel_test

import (
	"testing"
	"unsafe"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

func TestAQueuedTaskIsSmall(t *testing.T) {
	t.Parallel()
	const sizeClass = 288 // of the allocator; the next is 320
	if size := unsafe.Sizeof(kernel.Task{}); size > sizeClass {
		t.Errorf("a task has %d bytes: what few tasks need belongs in Extras, or a million tasks cost 32 MB more", size)
	}
}
