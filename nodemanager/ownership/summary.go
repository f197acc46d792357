package ownership

import "slices"

// The search across nodes consists of functions and not of methods, so that a program without a cluster does not link
// it.

// Link is a random number by which both of its nodes know a link. It is 0 for no link.
type Link uint64

// View is what a node knows of one job beyond its directory.
type View struct {
	// Actors has all actors that the node owns or runs. An actor without a Session is needed only if it says so.
	Actors []Actor
	// Work counts the submissions and puts of the sessions of those actors.
	Work map[Session]uint64
	// Peers has the sessions of the job's links.
	Peers []Session
	// Upstream returns the session of the link over which the node holds an object, or 0.
	Upstream func(*Object) Session
	// Links has the link of each of Peers.
	Links map[Session]Link
}

// Suspect is an object that is held on its node only by peers and by other suspects. Nodes exchange it as JSON.
type Suspect struct {
	// Object is the object's id.
	Object string `json:"object"`
	// Stamp is unique on the node. It changes whenever the object gets a hold.
	Stamp uint64 `json:"stamp"`
	// Holds has the stamps of the suspects that the object's value or actor holds.
	Holds []uint64 `json:"holds,omitempty"`
	// Peers has the links over which the object is held, once over each.
	Peers []Link `json:"peers,omitempty"`
	// Upstream is the link over which the node holds the object.
	Upstream Link `json:"upstream,omitempty"`
	// Session and Work are set for the handle of an actor that has a process to itself on the node.
	Session Session `json:"session,omitempty"`
	Work    uint64  `json:"work,omitempty"`
	// Needed says that the object must not be freed.
	Needed bool `json:"needed,omitempty"`
}

// HasCandidates reports whether an actor that only peers can reach leads to a further hold at a peer. Every cycle
// through several nodes has such an actor. It looks only at what the actors hold.
func HasCandidates(d *Directory, view *View, holdsMax int) bool {
	graph, _ := peerGraph(d, view, nil, holdsMax)
	return slices.ContainsFunc(graph, func(v *vertex) bool {
		return !v.reached && len(v.holders) > 0 && view.Links[view.Upstream(v.object)] != 0
	})
}

// Suspects returns the suspects that the actors and the peers lead to. It fails if it would have to look at more than
// holdsMax holds.
func Suspects(d *Directory, view *View, holdsMax int) (suspects []Suspect, ok bool) {
	graph, ok := peerGraph(d, view, view.Peers, holdsMax)
	for _, v := range graph {
		if v.reached {
			continue
		}
		upstream := view.Upstream(v.object)
		s := Suspect{Object: v.object.ID.String(), Stamp: d.Stamp(v.object), Upstream: view.Links[upstream]}
		s.Needed = v.keeps || upstream != 0 && s.Upstream == 0 // The link of another job may lead to a named actor.
		if v.actor != nil {
			s.Session, s.Work = v.actor.Session, view.Work[v.actor.Session]
		}
		for _, held := range v.holds {
			if !held.reached {
				s.Holds = append(s.Holds, d.Stamp(held.object))
			}
		}
		s.Peers = view.peersOf(v.object)
		suspects = append(suspects, s)
	}
	return suspects, ok
}

// Stamp returns the stamp of an object, which is new if the object has got a hold since the last call.
func (d *Directory) Stamp(o *Object) uint64 {
	m := o.ensureOverflow()
	if m.stamp == 0 {
		d.stamps++
		m.stamp = d.stamps
	}
	return m.stamp
}

// peersOf returns the links over which an object is held exactly once. A second hold belongs to a frame in transit.
func (view *View) peersOf(o *Object) (links []Link) {
	sessions, _ := o.Holders()
	for _, s := range sessions {
		if l := view.Links[s]; l != 0 && o.HeldBy(s) == 1 {
			links = append(links, l)
		}
	}
	return links
}

// peerGraph returns what the actors and the given peers lead to, and marks all that is reachable without the job's
// links.
func peerGraph(d *Directory, view *View, peers []Session, room int) (graph []*vertex, ok bool) {
	byObject := make(map[*Object]*vertex)
	for i, a := range view.Actors {
		v := &vertex{object: a.Handle, actor: &view.Actors[i], keeps: a.Needed}
		byObject[a.Handle], graph = v, append(graph, v)
	}
	visit := func(o *Object) *vertex {
		if byObject[o] == nil && (len(o.refs()) > 0 || view.Upstream(o) != 0) {
			byObject[o] = &vertex{object: o}
			graph = append(graph, byObject[o])
		}
		return byObject[o]
	}
	for _, s := range peers {
		held, _ := d.heldByActor(&Actor{Session: s})
		if room -= len(held); room < 0 {
			return nil, false
		}
		for _, o := range held {
			visit(o)
		}
	}
	for i := 0; i < len(graph); i++ { //nolint:intrange // The graph grows in the loop.
		v := graph[i]
		if _, ofActor := view.Work[v.object.holder]; v.object.holds > 0 && !ofActor &&
			view.Links[v.object.holder] == 0 {
			continue // A driver or a task holds the object, so its own holds need no explanation.
		}
		inSession, retained := d.heldByActor(v.actor)
		if room -= len(inSession) + len(retained) + len(v.object.refs()); room < 0 {
			return nil, false
		}
		v.keeps = v.keeps || slices.ContainsFunc(inSession, func(o *Object) bool {
			return o.AwaitedBy(v.actor.Session)
		})
		for _, o := range slices.Concat(inSession, retained, v.object.refs()) {
			if held := visit(o); held != nil {
				v.hold(held)
			}
		}
	}
	for _, v := range graph {
		if sessions, internal := v.object.Holders(); len(sessions)+internal != len(v.holders)+
			len(view.peersOf(v.object)) {
			reach([]*vertex{v})
		}
	}
	return graph, true
}
