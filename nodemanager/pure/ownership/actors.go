package ownership

import "slices"

// Actor describes an actor for a search.
type Actor struct {
	// Handle is the object whose holds keep the actor alive.
	Handle *Object
	// Session is that of a process which runs only this actor. If it is 0, UnreachableActors counts the actor as
	// Needed.
	Session Session
	// Retained has an element for each internal hold that lasts as long as the actor.
	Retained []*Object
	// Needed says that the actor must not die, for example because it has a name.
	Needed bool
}

// vertex is an object in the search of UnreachableActors. The vertex of a handle also stands for its actor.
type vertex struct {
	object         *Object
	actor          *Actor
	holds, holders []*vertex // one element for each internal hold, and one for each session that holds
	reached, keeps bool      // it must stay; it is a needed actor, or leads to one
}

func (v *vertex) hold(held *vertex) {
	v.holds, held.holders = append(v.holds, held), append(held.holders, v)
}

// UnreachableActors reports for each actor whether it is held only by other such actors, directly or through values. It
// changes nothing.
//
// It uses trial deletion: it counts the holds that the actors and their values explain. An object with any further hold
// is reachable, and so is all that it holds. So a hold of an unknown kind can cause a leak, but never a death. If the
// search would have to look at more than holdsMax holds, it finds nothing.
//
// An actor that waits for an object is needed. If a needed actor is not reachable, all that leads to it stays, and so
// does all that those hold.
func (d *Directory) UnreachableActors(actors []Actor, holdsMax int) []bool {
	graph := d.holdGraph(actors, holdsMax)
	var roots []*vertex
	for _, v := range graph {
		if sessions, internal := v.object.Holders(); len(sessions)+internal != len(v.holders) {
			roots = append(roots, v)
		}
	}
	reach(roots)
	keepNeeded(graph)
	unreachable := make([]bool, len(actors))
	for i := range actors {
		unreachable[i] = i < len(graph) && !graph[i].reached
	}
	return unreachable
}

// keepNeeded marks all that leads to a needed vertex which is not reachable, and all that those hold.
func keepNeeded(graph []*vertex) {
	var kept []*vertex
	for _, v := range graph {
		if v.keeps && !v.reached {
			kept = append(kept, v)
		}
	}
	for i := 0; i < len(kept); i++ {
		for _, holder := range kept[i].holders {
			if !holder.keeps {
				holder.keeps, kept = true, append(kept, holder)
			}
		}
	}
	reach(kept)
}

// holdGraph returns the vertices of the actors in their order, and then those of the values with refs that they lead
// to. It returns nil if they have more than room holds.
func (d *Directory) holdGraph(actors []Actor, room int) []*vertex {
	graph, byObject, ofActor := make([]*vertex, 0, len(actors)), make(map[*Object]*vertex), make(map[Session]bool)
	for i, a := range actors {
		graph = append(graph, &vertex{object: a.Handle, actor: &actors[i], keeps: a.Needed || a.Session == 0})
		byObject[a.Handle], ofActor[a.Session] = graph[i], true
	}
	for i := 0; i < len(graph); i++ {
		v := graph[i]
		if v.object.holds > 0 && !ofActor[v.object.holder] {
			continue // Most actors are held by their driver, and need no search.
		}
		inSession, retained := d.heldByActor(v.actor)
		count := len(inSession) + len(retained) + len(v.object.refs())
		if count > room {
			return nil
		}
		room -= count
		v.keeps = v.keeps || slices.ContainsFunc(inSession, func(o *Object) bool {
			return o.AwaitedBy(v.actor.Session)
		})
		for _, o := range slices.Concat(inSession, retained, v.object.refs()) {
			held := byObject[o]
			if held == nil && len(o.refs()) > 0 {
				held = &vertex{object: o}
				byObject[o], graph = held, append(graph, held)
			}
			if held != nil {
				v.hold(held)
			}
		}
	}
	return graph
}

// heldByActor returns what an actor holds. a may be nil.
func (d *Directory) heldByActor(a *Actor) (inSession, retained []*Object) {
	if a == nil {
		return nil, nil
	}
	if set := d.sessions[a.Session]; set != nil && a.Session != 0 {
		inSession = set.objects
	}
	return inSession, a.Retained
}

// reach marks some vertices, and all that they lead to.
func reach(next []*vertex) {
	for i := 0; i < len(next); i++ {
		if v := next[i]; !v.reached {
			v.reached, next = true, append(next, v.holds...)
		}
	}
}
