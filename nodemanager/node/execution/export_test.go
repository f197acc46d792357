package execution

import (
	"math"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

const MissingDirectoryHint = missingDirectoryHint

var (
	KindName             = kindName
	WithMissingDirectory = withMissingDirectory
)

func (ts *TaskTable) Abandon(t *kernel.Task) { ts.abandon(t) }

func (ts *TaskTable) EncodeError(t *kernel.Task, e *mobulav1.ErrorValue) []byte {
	return ts.encodeError(t, e)
}

func (op *OrphanTable) Sweep() { op.sweep() }

func (dn *Drainer) MayLeave(values int, size uint64) bool {
	return dn.mayLeave(neededValues{count: values, size: size})
}

// Checked is closed after the first check of a drain.
func (dn *Drainer) Checked() <-chan struct{} { return dn.progress.checked }

// StopRepeating keeps the drainer from repeating its current notice.
func (dn *Drainer) StopRepeating() { dn.progress.announced = math.MaxInt64 }

// MarkMoved records that a driver was told to move, and has done so.
func MarkMoved(driver *kernel.Session) {
	reconnectionOf(driver).move = driverMove{possible: true, told: mobulav1.Notice_DRAIN_MOVE, left: true}
}

// ValueBlockers describes the values that a drain would wait for.
func (dn *Drainer) ValueBlockers() ([]string, error) {
	values, err := dn.neededByPeers()
	return (&drainBlockers{values: values}).describe(), err
}

// Check advances the moves of all drivers, as each check of a drain does.
func (rn *ReconnectNotifier) Check() { rn.check() }

// IsToldToMove reports whether the latest notice has asked a driver to move.
func IsToldToMove(driver *kernel.Session) bool {
	return reconnectionOf(driver).move.told == mobulav1.Notice_DRAIN_MOVE
}
