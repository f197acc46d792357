package service

import (
	"testing"
	"unsafe"
)

func TestAQueuedTaskIsSmall(t *testing.T) {
	t.Parallel()
	const sizeClass = 288 // of the allocator; the next is 320
	if size := unsafe.Sizeof(task{}); size > sizeClass {
		t.Errorf(
			"a task has %d bytes: what few tasks need belongs into extras, or a million queued ones cost 32 MB more",
			size,
		)
	}
}
