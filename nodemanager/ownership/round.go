package ownership

// Summary has the suspects of one job on one node at one moment.
type Summary struct {
	// Node is the node's id.
	Node string `json:"node"`
	// Links is the exclusive or of the job's open links on the node.
	Links Link `json:"links"`
	// Suspects is the result of the function Suspects.
	Suspects []Suspect `json:"suspects,omitempty"`
}

// Round has a summary from each node of a job. The nodes take them at different moments.
type Round []Summary

// stamped identifies a suspect for as long as it gets no hold.
type stamped struct {
	node  string
	stamp uint64
}

// Unreachable returns the actors that are held only by each other. The second round must have begun after the first was
// complete.
//
// One round proves nothing, because a ref may move from a node that has not answered to one that has. But if a suspect
// has the same stamp in both rounds, then at any moment between the rounds it had no holds beyond those of the first
// round. Such suspects therefore form a consistent snapshot. A ref in transit at that moment is held at its sender, and
// no suspect explains that hold.
//
// If a node is missing, or a link has opened or closed, Unreachable finds nothing.
func Unreachable(first, second Round) Round {
	if !sameLinks(first, second) {
		return nil
	}
	before, after := suspectsOf(first), suspectsOf(second)
	graph, later := join(first, after), join(second, before)
	for _, summary := range first {
		for _, s := range summary.Suspects {
			if key := (stamped{summary.Node, s.Stamp}); later[key] == nil || later[key].reached ||
				after[key].Upstream != s.Upstream {
				reach([]*vertex{graph[key]})
			}
		}
	}
	var found Round
	for _, summary := range first {
		var actors []Suspect
		for _, s := range summary.Suspects {
			if s.Session != 0 && !graph[stamped{summary.Node, s.Stamp}].reached {
				actors = append(actors, s)
			}
		}
		if summary.Suspects = actors; len(actors) > 0 {
			found = append(found, summary)
		}
	}
	return found
}

// Confirmed returns the sessions of the actors on one node that Unreachable has found, and that have not changed since.
func Confirmed(found Round, now Summary) (sessions []Session) {
	before := suspectsOf(found)
	for _, s := range now.Suspects {
		if b := before[stamped{now.Node, s.Stamp}]; b != nil && s.Session != 0 && b.Object == s.Object &&
			!s.Needed && !worked(b, &s) {
			sessions = append(sessions, s.Session)
		}
	}
	return sessions
}

func worked(a, b *Suspect) bool { return a.Session != b.Session || a.Work != b.Work }

// sameLinks reports whether two rounds have the same nodes and links, and both ends of every link.
func sameLinks(first, second Round) bool {
	links, unpaired := make(map[string]Link), Link(0)
	for _, s := range first {
		links[s.Node] = s.Links
		unpaired ^= s.Links
	}
	for _, s := range second {
		if l, ok := links[s.Node]; !ok || l != s.Links {
			return false
		}
		delete(links, s.Node)
	}
	return unpaired == 0 && len(first) == len(second)
}

func suspectsOf(r Round) map[stamped]*Suspect {
	all := make(map[stamped]*Suspect)
	for _, summary := range r {
		for i, s := range summary.Suspects {
			all[stamped{summary.Node, s.Stamp}] = &summary.Suspects[i]
		}
	}
	return all
}

// join connects the summaries of a round, and marks all that must stay. An actor is needed if the other round shows
// that it has worked.
func join(r Round, other map[stamped]*Suspect) map[stamped]*vertex {
	type peerHold struct {
		link   Link
		object string
	}
	graph, holders := make(map[stamped]*vertex), make(map[peerHold]*vertex)
	var all, roots []*vertex
	for _, summary := range r {
		for _, s := range summary.Suspects {
			key := stamped{summary.Node, s.Stamp}
			v := &vertex{keeps: s.Needed || other[key] != nil && worked(other[key], &s)}
			graph[key], holders[peerHold{s.Upstream, s.Object}], all = v, v, append(all, v)
		}
	}
	for _, summary := range r {
		for _, s := range summary.Suspects {
			v := graph[stamped{summary.Node, s.Stamp}]
			for _, stamp := range s.Holds {
				if held := graph[stamped{summary.Node, stamp}]; held != nil {
					v.hold(held)
				}
			}
			for _, l := range s.Peers {
				if holder := holders[peerHold{l, s.Object}]; holder != nil && holder != v {
					holder.hold(v)
				} else {
					roots = append(roots, v)
				}
			}
		}
	}
	reach(roots)
	keepNeeded(all)
	return graph
}
