package remoteobjects

import (
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

func RecordsOf(j *kernel.Job) *ownertransfer.Records { return &lineageOf(j).records }

// KeepCachedCopies prevents the sweeps that evict cached copies.
func (ro *Table) KeepCachedCopies() { ro.cache.armed = true }

// StallPulls moves the latest progress of the pulls so far back that they count as stalled.
func (lt *Locations) StallPulls() { lt.progress.at -= int64(pullsStalledAfter) }
