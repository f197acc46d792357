package submission

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	// PriorityKey is the key of the metadata that has a submission's priority.
	PriorityKey = "mobula.dev/priority"
	// priorityMax is the highest priority, and its negation is the lowest.
	priorityMax = 9
	// namedMax is how many of the submissions ahead a message names.
	namedMax = 3
)

// Priority returns the priority of a checked request. Higher goes first.
func (r Request) Priority() int {
	priority, _ := r.parsePriority() // An earlier version may have stored any text, which counts as 0.
	return priority
}

func (r Request) parsePriority() (int, error) {
	text, given := r.Metadata[PriorityKey]
	if !given {
		return 0, nil
	}
	priority, err := strconv.Atoi(text)
	if err != nil || priority < -priorityMax || priority > priorityMax {
		return 0, fmt.Errorf("the priority (%s) is %.40q, but must be an integer from %d to %d", PriorityKey, text,
			-priorityMax, priorityMax)
	}
	return priority, nil
}

// Quantities returns what the entrypoint reserves, by the names of the resources. It has no zeros.
func (r Request) Quantities() map[string]float64 {
	all := map[string]float64{"CPU": r.CPUs, "GPU": r.GPUs, "memory": r.Memory}
	maps.Copy(all, r.Resources)
	maps.DeleteFunc(all, func(_ string, quantity float64) bool { return quantity == 0 })
	return all
}

// Place is a submission's place in its owner's queue.
type Place struct {
	// ID is the submission's id.
	ID string
	// Priority and Arrival give the order.
	Priority int
	Arrival  uint64
	// Demand is equal for submissions that ask for the same resources and labels. It is empty if the submission asks
	// for none.
	Demand string
}

// Place returns the place of a request that is its owner's nth.
func (r Request) Place(nth uint64) Place {
	p := Place{ID: r.SubmissionID, Priority: r.Priority(), Arrival: nth}
	if r.HasDemand() {
		// Maps are printed in the order of their keys.
		p.Demand = fmt.Sprintf("%#v %q", r.Quantities(), r.LabelSelector)
	}
	return p
}

// Compare is negative if p goes before other.
func (p Place) Compare(other Place) int {
	return cmp.Or(cmp.Compare(other.Priority, p.Priority), cmp.Compare(p.Arrival, other.Arrival))
}

// Turns reports for each place of a sorted queue whether it may have a supervisor. At most room of them may. Among
// equal demands, only the first may, because the nodes would start several waiting supervisors in any order.
func Turns(queue []Place, room int) []bool {
	turns, taken := make([]bool, len(queue)), make(map[string]bool)
	for i, p := range queue {
		if room > 0 && !taken[p.Demand] {
			turns[i], taken[p.Demand] = true, p.Demand != ""
			room--
		}
	}
	return turns
}

// Queues returns the sorted queue of each owner, as the records show it.
func Queues(all []Stored) map[Owner][]Place {
	all = slices.DeleteFunc(slices.Clone(all), func(s Stored) bool { return !s.Queued() })
	queues := make(map[Owner][]Place)
	for _, s := range all {
		p := s.Request.Place(s.Arrival)
		at, _ := slices.BinarySearchFunc(queues[s.Owner], p, Place.Compare)
		queues[s.Owner] = slices.Insert(queues[s.Owner], at, p)
	}
	return queues
}

// Queued reports whether the submission waits in its owner's queue.
func (r Record) Queued() bool { return !r.Status.Final() && r.Arrival != 0 && r.Supervisor == nil }

// DetailsIn is like Details. If the submission is in the sorted queue of its owner, the message says what is ahead.
func (r Record) DetailsIn(queue []Place) Details {
	d := r.Details()
	at := slices.IndexFunc(queue, func(p Place) bool { return p.Arrival == r.Arrival })
	if !r.Queued() || at < 0 {
		return d
	}
	var names []string
	ahead := 0
	for _, p := range queue[:at] {
		if p.Demand != queue[at].Demand {
			continue
		}
		if ahead++; ahead <= namedMax {
			names = append(names, fmt.Sprintf("%s (priority %d)", p.ID, p.Priority))
		}
	}
	if ahead > namedMax {
		names = append(names, fmt.Sprintf("and %d more", ahead-namedMax))
	}
	d.Message = fmt.Sprintf("%s has not started yet. It has priority %d, and ", r.subject(), queue[at].Priority)
	switch {
	case ahead > 0:
		d.Message += "waits behind " + strings.Join(names, ", ") + "."
	case r.Request.HasDemand():
		d.Message += "is next when a node with its resources and labels has room."
	default:
		d.Message += "is next when its node is below the limit of running submissions."
	}
	return d
}
