package objectstore

import (
	"testing"
)

func TestAValueThatFitsOnlyOnAFailingDiskIsRefusedWithTheDisksError(t *testing.T) {
	t.Parallel()
	s, now := pinnedStore(t, Config{DiskBytes: 1 << 30})
	_, now = awaitAnswer(t, s, now, Request{Bytes: 8 * spillObject, TakesFile: true}, CreateFile)
	failure := &DiskError{Full: true, Reason: "no space left on device"}
	s.FileFailed(now, failure)
	if refused := kinds(s.Effects(), Refused); len(refused) != 1 || refused[0].Err.DiskErr != failure {
		t.Errorf("the answers are %+v", refused)
	}
	if err := s.check(); err != nil || s.disk != 0 {
		t.Errorf("%d bytes of the disk stay reserved, error %v", s.disk, err)
	}
}

func TestARequestWhoseFileHasFailedGetsMemoryThatIsFreed(t *testing.T) {
	t.Parallel()
	s, now := pinnedStore(t, Config{DiskBytes: 1 << 30})
	_, now = awaitAnswer(t, s, now, Request{Bytes: spillObject, TakesFile: true}, CreateFile)
	s.FileFailed(now, &DiskError{Reason: "input/output error"})
	s.Tick(now)
	if e := s.Effects(); len(kinds(e, Refused))+len(kinds(e, CreateFile)) > 0 {
		t.Fatalf("the request does not wait: %+v", e)
	}
	p, err := s.Pin(1, newObject(0))
	must(t, err)
	for range 2 {
		must(t, s.Unpin(1, newObject(0)))
	}
	s.Free(newObject(0))
	must(t, s.GiveBack(1, p.Block.Segment))
	if granted := kinds(s.Effects(), Granted); len(granted) != 1 || granted[0].Descriptor != nil {
		t.Errorf("the grants are %+v", granted)
	}
	must(t, s.check())
}

func TestAFailedFileOfAWithdrawnRequestBlocksNoOtherRequest(t *testing.T) {
	t.Parallel()
	const size = 8 * spillObject
	s, now := pinnedStore(t, Config{DiskBytes: size})
	_, now = awaitAnswer(t, s, now, Request{Bytes: size, TakesFile: true}, CreateFile)
	s.Withdraw(1, 5)
	s.FileFailed(now, &DiskError{Reason: "input/output error"})
	if refused := kinds(s.Effects(), Refused); len(refused) > 0 {
		t.Errorf("a withdrawn request is answered: %+v", refused)
	}
	awaitAnswer(t, s, now, Request{Bytes: size, TakesFile: true}, CreateFile)
}
