package remoteobjects

import (
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// PullProgress describes the pull of an object's value, and reports whether this node pulls that value.
func (lc *Locations) PullProgress(oid id.Object) (kernel.PullProgress, bool) {
	t := lc.byID[oid]
	if t == nil || t.pull == nil {
		return kernel.PullProgress{}, false
	}
	p := kernel.PullProgress{
		ArrivedBytes: uint64(t.pull.download.Bytes()), SizeBytes: t.value.Size, Source: t.pull.source,
	}
	if p.Source != (id.Node{}) {
		// Bytes also arrive while the lock is held, so the time of the current event would overstate the rate.
		p.Elapsed = time.Duration(lc.Clock() - t.pull.since)
	}
	return p, true
}
