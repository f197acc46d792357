package kernel

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// Status describes the node to the control plane: once when it registers, and then in every heartbeat. The agent sends
// the heartbeats.
type Status struct {
	*Shared
	recorder *recorder.Recorder

	reserved chan struct{} // has capacity 1; see SignalHeartbeat
}

// Load returns the node's free resources and the number of queued tasks.
func (ns *Status) Load() (free []*mobulav1.Quantity, queued uint32) {
	l := ns.Sched.Ledger()
	for i := range l.Columns() {
		if c := columnOf(i); l.Total(c) > 0 {
			free = append(free, &mobulav1.Quantity{
				Name:      l.Name(c),
				Units:     l.Free(c),
				Fractions: partlyUsed(l.FreeDevices(c)),
				Tasks:     taskUsage(ns.Sched.TaskUsage(c)),
			})
		}
	}
	waiting := 0
	for _, c := range ns.Sched.Stats().Classes {
		waiting += c.Queued
	}
	return free, uint32(min(waiting, math.MaxUint32))
}

// HeartbeatSignal returns the channel on which SignalHeartbeat sends.
func (ns *Status) HeartbeatSignal() <-chan struct{} { return ns.reserved }

// SignalHeartbeat asks for the next heartbeat to be sent at once. It never blocks.
func (ns *Status) SignalHeartbeat() {
	select {
	case ns.reserved <- struct{}{}:
	default: // A signal is pending already.
	}
}

// Register registers this epoch of the node with the control plane.
func (ns *Status) Register() {
	m := &mobulav1.RegisterNode{
		Ref:      ns.NodeRef(),
		Address:  cmp.Or(ns.Config.NetworkAddress, ns.Config.Address),
		Hostname: ns.Config.Hostname,
		Build:    ns.Config.Build,
		Pid:      int32(ns.Config.PID),
	}
	l := ns.Sched.Ledger()
	for c := range l.Columns() {
		column := columnOf(c)
		m.Resources = append(m.Resources, &mobulav1.Quantity{Name: l.Name(column), Units: l.Total(column)})
	}
	slices.SortFunc(m.Resources, func(a, b *mobulav1.Quantity) int { return strings.Compare(a.GetName(), b.GetName()) })
	for _, name := range slices.Sorted(maps.Keys(ns.Labels)) {
		m.Labels = append(m.Labels, &mobulav1.NodeLabel{Name: name, Value: ns.Labels[name]})
	}
	ns.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: m}},
		func(*mobulav1.CommandResult, *mobulav1.ErrorValue) { ns.SignalHeartbeat() })
}

// Quantities returns the total and the free amount of each resource, by name.
func (ns *Status) Quantities() (total, free map[string]int64) {
	l := ns.Sched.Ledger()
	total, free = make(map[string]int64), make(map[string]int64)
	for i := range l.Columns() {
		c := columnOf(i)
		total[l.Name(c)], free[l.Name(c)] = l.Total(c), l.Free(c)
	}
	return total, free
}

// usageJobsMax is for how many jobs a heartbeat says what their tasks hold of a resource. The control plane has the
// same limit.
const usageJobsMax = 16

// taskUsage converts what running tasks hold for a heartbeat.
func taskUsage(usage []scheduler.Usage) (tasks []*mobulav1.TaskUsage) {
	for _, u := range usage[:min(len(usage), usageJobsMax)] {
		if j, ok := u.Job.Record.(*Job); ok {
			jid := j.ID // The heartbeat must not keep the job alive.
			tasks = append(tasks, &mobulav1.TaskUsage{JobId: jid[:], Priority: u.Job.Priority(), Units: u.Units})
		}
	}
	return tasks
}

// partlyUsed returns the free units of the devices that are neither idle nor full.
func partlyUsed(devices []int64) (fractions []int64) {
	for _, free := range devices {
		if free > 0 && free < Unit {
			fractions = append(fractions, free)
		}
	}
	return fractions
}

// columnOf returns the resource column with that index.
func columnOf(i int) resource.Column { return resource.Column(i) }
