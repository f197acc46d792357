package remoteobjects

import (
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
)

func RecordsOf(j *kernel.Job) *ownertransfer.Records { return &lineageOf(j).records }

// KeepCachedCopies prevents the sweeps that evict cached copies.
func (rt *Table) KeepCachedCopies() { rt.cache.armed = true }

// StallPulls moves the latest progress of the pulls so far back that they count as stalled.
func (lc *Locations) StallPulls() { lc.progress.at -= int64(pullsStalledAfter) }
