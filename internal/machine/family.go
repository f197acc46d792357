package machine

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	// overlapAge is the least time for which the overlap of a family is reused.
	overlapAge = time.Second
	// overlapCostFactor keeps the time spent on measuring an overlap below 2 %. A measurement takes about 10 ms for
	// each GiB.
	overlapCostFactor = 50
)

// FamilyMeter measures families of processes. A family is the leader of a process group, the other members of that
// group, and all their descendants. Its methods may be called from any goroutine.
type FamilyMeter struct {
	machine *Machine
	settle  time.Duration

	mu       sync.Mutex
	known    map[int]relatives // all processes of the last scan; guarded by mu
	overlaps map[int]overlap   // by leader; guarded by mu
}

// relatives is what a scan remembers of a process, so that the next scan reads only new processes.
type relatives struct {
	parent, group int
	found         time.Time
}

// overlap is the memory that the members of a family report more than once, because a fork shares its parent's pages.
type overlap struct {
	members []int
	bytes   uint64
	expires time.Time
}

// FamilyMeter returns a meter that counts a subprocess only after it has seen the subprocess for the duration settle.
// The reason is that between vfork and exec, a subprocess reports all its parent's memory as its own.
func (m *Machine) FamilyMeter(settle time.Duration) *FamilyMeter {
	return &FamilyMeter{machine: m, settle: settle, overlaps: make(map[int]overlap)}
}

// Measure returns the use of the families of these leaders. It leaves out a leader that has exited.
func (fm *FamilyMeter) Measure(leaders []int) map[int]ProcessUse {
	fm.mu.Lock()
	defer fm.mu.Unlock()
	now := time.Now()
	families := make(map[int][]int, len(leaders))
	for _, pid := range leaders {
		families[pid] = []int{pid}
	}
	fm.scan(now)
	for pid, r := range fm.known {
		if leader := fm.leaderOf(pid, families); leader != 0 && leader != pid && now.Sub(r.found) >= fm.settle {
			families[leader] = append(families[leader], pid)
		}
	}
	uses := make(map[int]ProcessUse, len(leaders))
	for leader, members := range families {
		if use, alive := fm.measure(members); alive {
			uses[leader] = use
		}
	}
	return uses
}

// scan updates the table of processes.
func (fm *FamilyMeter) scan(now time.Time) {
	entries, _ := fs.ReadDir(fm.machine.root, "proc") // If the list cannot be read, each family has only its leader.
	known := make(map[int]relatives, len(entries))
	for _, e := range entries {
		if c := e.Name()[0]; c < '0' || c > '9' {
			continue
		}
		pid, _ := strconv.Atoi(e.Name())
		if r, ok := fm.known[pid]; ok {
			known[pid] = r
		} else if s, ok := fm.machine.stat(pid); ok {
			known[pid] = relatives{parent: s.parent, group: s.group, found: now}
		}
	}
	fm.known = known
	for leader := range fm.overlaps {
		if _, alive := known[leader]; !alive {
			delete(fm.overlaps, leader)
		}
	}
}

// leaderOf returns the leader of the family that a process belongs to, or 0.
func (fm *FamilyMeter) leaderOf(pid int, families map[int][]int) int {
	const depthMax = 64 // Reused ids can form a cycle.
	for range depthMax {
		r, ok := fm.known[pid]
		switch {
		case families[pid] != nil:
			return pid
		case !ok:
			return 0
		case families[r.group] != nil:
			return r.group
		}
		pid = r.parent
	}
	return 0
}

// measure adds up the members of a family, whose leader is the first.
func (fm *FamilyMeter) measure(members []int) (sum ProcessUse, alive bool) {
	var largest, shared uint64
	if len(members) > 1 { // This comes first, so that a member that exits meanwhile does not count in full.
		shared = fm.overlapOf(members)
	}
	for i, pid := range members {
		use, ok := fm.machine.ProcessUse(pid)
		if !ok && i == 0 {
			return ProcessUse{}, false
		}
		sum.CPU += use.CPU + use.ChildrenCPU
		sum.Memory += use.Memory
		largest = max(largest, use.Memory)
	}
	sum.Memory = max(largest, sum.Memory-min(sum.Memory, shared))
	return sum, true
}

// overlapOf returns the overlap of a family. An overlap grows only through a fork, so a stale value can only
// underestimate the family's memory.
func (fm *FamilyMeter) overlapOf(members []int) uint64 {
	slices.Sort(members[1:])
	began := time.Now()
	if o := fm.overlaps[members[0]]; slices.Equal(o.members, members) && began.Before(o.expires) {
		return o.bytes
	}
	o := overlap{members: members}
	for _, pid := range members {
		// Without the file, the process has no overlap.
		text, _ := fs.ReadFile(fm.machine.root, path.Join("proc", strconv.Itoa(pid), "smaps_rollup"))
		if own, ok := ProcBytes(text, "Pss_Anon:"); ok {
			all, _ := ProcBytes(text, "Anonymous:")
			o.bytes += all - min(all, own)
		}
	}
	o.expires = time.Now().Add(max(overlapAge, overlapCostFactor*time.Since(began)))
	fm.overlaps[members[0]] = o
	return o.bytes
}
