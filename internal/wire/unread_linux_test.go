//go:build !portable

package wire

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestAFrameIsUnreadUntilThePeerReadsIt(t *testing.T) {
	t.Parallel()
	node, worker := pair(t, DefaultOutMax)
	check := func(when string, want bool) {
		t.Helper()
		if got := node.MayHaveUnread(); got != want {
			t.Errorf("MayHaveUnread is %t %s", got, when)
		}
	}
	write := func() {
		t.Helper()
		if err := node.Send(mobulav1.FrameKind_FRAME_KIND_REVOKE, new(mobulav1.Revoke)); err != nil {
			t.Fatal(err)
		}
		if err := node.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	check("before the first frame", false)
	write()
	check("after a write", true)
	if _, _, err := worker.ReadFrame(); err != nil {
		t.Fatal(err)
	}
	check("after the peer has read the frame", false)
	write()
	_ = node.Close()
	check("after the connection was closed", false)
}
