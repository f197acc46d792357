package remoteobjects

import (
	"fmt"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
)

// Check compares the tracked values with the directory and with the remote objects. They agree at the end of every
// event.
func (lc *Locations) Check() error {
	for oid, t := range lc.byID {
		local, upstream := t.state.State() == objectpull.Local, lc.remote.UpstreamOf(t.object)
		switch err := objectpull.Check(t.state); {
		case err != nil:
			return fmt.Errorf("object %v: %w", oid, err)
		case !t.object.Live() || t.object.Value() != t.value:
			return fmt.Errorf("object %v was freed or has another value", oid)
		case local != (upstream == nil), !local && upstream != t.upstream:
			return fmt.Errorf("object %v is in the state %v, and is held at %v", oid, t.state.State(), upstream)
		}
	}
	return nil
}

// ReturnEmptySegments gives the store the empty segments that are kept for later pulls, so that a check for leftovers
// finds only the segments that are in use. It is called without the lock.
func (lc *Locations) ReturnEmptySegments() error {
	_, err := lc.puller.Segments().Trim(0)
	return err
}

// CheckRecords verifies the lineage records of a job, and that the job is charged for exactly their bytes.
func CheckRecords(j *kernel.Job) error {
	records := &lineageOf(j).records
	if charged, kept := j.Lineage.RecordBytes(), records.Bytes(); charged != kept {
		return fmt.Errorf("%d bytes are charged for lineage records, but %d are kept", charged, kept)
	}
	return ownertransfer.CheckRecords(records)
}
