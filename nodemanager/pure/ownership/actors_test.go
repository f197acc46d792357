package ownership

import (
	"testing"

	"pgregory.net/rapid"
)

// The model's vertices are actors, then values, and then one for all that is outside: drivers, peers and tasks.
const modelActors, outside = 5, 8

// holdModel knows who has each hold, which the directory does not.
type holdModel struct {
	leads  [outside + 1][outside + 1]bool
	needed [modelActors]bool
}

func (m *holdModel) closeTransitively() {
	for via := range m.leads {
		m.leads[via][via] = true
		for from := range m.leads {
			for to := range m.leads {
				m.leads[from][to] = m.leads[from][to] || m.leads[from][via] && m.leads[via][to]
			}
		}
	}
}

func (m *holdModel) stays(actor int) bool {
	for n, needed := range m.needed {
		for keeper := range outside {
			if needed && !m.leads[outside][n] && m.leads[keeper][n] && m.leads[keeper][actor] {
				return true
			}
		}
	}
	return m.leads[outside][actor]
}

// randomHolds returns a directory in which every object is held, with its actors and its model.
func randomHolds(t *rapid.T) (*Directory, []Actor, *holdModel) {
	d, m, actors := New(Seed{1, 2}), new(holdModel), make([]Actor, modelActors)
	objects, values := make([]Object, outside+1), make([]Value, outside)
	for i := range objects {
		if err := d.Create(&objects[i], oid(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range actors {
		kind := rapid.IntRange(0, 12).Draw(t, "kind")
		actors[i], m.needed[i] = Actor{Handle: &objects[i], Session: Session(i + 1), Needed: kind == 11}, kind >= 11
		if pending := &objects[outside]; kind == 12 {
			d.Hold(pending, actors[i].Session)
			d.Subscribe(pending, actors[i].Session, 0, false)
		}
	}
	for n := range outside + rapid.IntRange(0, 8).Draw(t, "further holds") {
		from, to, internal := rapid.IntRange(0, outside).Draw(t, "holder"), n%outside, rapid.Bool().Draw(t, "internal")
		// CollectCycles handles the cycles of values that nothing else holds.
		if n < outside && from >= to && to >= modelActors {
			from = outside
		}
		m.leads[from][to] = true
		switch o := &objects[to]; {
		case from >= modelActors && from < outside:
			values[from].Refs = append(values[from].Refs, o)
		case !internal:
			d.Hold(o, Session(from+1))
		default:
			if d.Retain(o); from < modelActors {
				actors[from].Retained = append(actors[from].Retained, o)
			}
		}
	}
	for i := range values {
		d.Retain(&objects[i])
		d.Resolve(&objects[i], &values[i])
	}
	for i := range values {
		d.Drop(&objects[len(values)-1-i])
	}
	m.closeTransitively()
	return d, actors, m
}

func TestExactlyTheUnreachableActorsAreFound(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		d, actors, m := randomHolds(t)
		limited := d.UnreachableActors(actors, rapid.IntRange(0, 16).Draw(t, "limit"))
		for i, unreachable := range d.UnreachableActors(actors, 1000) {
			if unreachable == m.stays(i) || limited[i] && m.stays(i) {
				t.Fatalf("actor %d must stay: %v; is unreachable: %v, and with a limit: %v", i, m.stays(i),
					unreachable, limited[i])
			}
		}
	})
}
