package service

import (
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// What the tasks of a guest job submit or put is this node's, and would be lost with it. So before a value with refs to such objects goes to the job's home,
// their wills go to the control plane (willstore.go): of each the value, or how it is made. If this node is lost, the home is its heir (heir.go).

const (
	// willValueMax is the longest value that is recorded for its own sake. Code and arguments may be as long as any inline value.
	willValueMax = 4 << 10
	// willDepthMax is the longest chain of wills that need each other.
	willDepthMax = 64
	// willOverhead is what a will takes of the job's budget for lineage, besides its text.
	willOverhead = 256
)

// will is what is kept of a mobulav1.Will. It holds no object: it outlives those that it needs.
type will struct {
	id       id.Object
	text     []byte
	needs    []*will
	depth    int
	uses     int  // by other wills, and by its object
	living   bool // its object uses it
	recorded bool
}

// bequeath records the wills of objects that are this node's, and withholds what it says to the job's home until that is done.
func (n *Node) bequeath(j *job, refs []*ownership.Object) {
	news := false
	for _, o := range refs {
		if !n.bequeathable(j, o) {
			continue
		}
		if w := n.willOf(j, o, willValueMax, willDepthMax); w != nil && n.recordWill(j, w) {
			news = true
		}
	}
	if news {
		n.withhold(j.home.session)
	}
}

// bereft reports whether the home of a guest job takes this node for lost, or is about to.
func (n *Node) bereft(j *job) bool {
	s := j.home.session
	return n.closed || s == nil || n.sessions[s.id] != s
}

// bequeathable reports whether an object would end with this node.
func (n *Node) bequeathable(j *job, o *ownership.Object) bool {
	switch m := o.Maker.(type) {
	case *task:
		return m.tmpl.job == j && !m.errand()
	case *put:
		return m.job == j
	default:
		return false
	}
}

// settleWills makes the wills of a task's long results while its spec is still there. What has failed, or was cancelled, nobody is to run again.
func (n *Node) settleWills(t *task) {
	for o := range t.results {
		switch v := o.Value(); {
		case v == nil || !o.Live():
		case v.Failed:
			n.revokeWill(t.tmpl.job, o.ID)
		case v.Size > willValueMax:
			n.willOf(t.tmpl.job, o, 0, willDepthMax)
		}
	}
}

// willOf returns the will of an object, made if there is none; nil when it cannot have one.
func (n *Node) willOf(j *job, o *ownership.Object, valueMax uint64, depth int) *will {
	w := j.wills[o.ID]
	if w != nil || depth == 0 || n.jobOf(o) != j {
		return w
	}
	t, _ := o.Maker.(*task)
	switch v := o.Value(); {
	case t != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		// A detached actor may live on without the job's home, and the heir would not have a state that was saved.
		if a := t.actor(); a != nil && !t.errand() && a.State() != life.Dead && a.MayRestart() && !a.Outlives() && a.saved == nil {
			w = n.taskWill(o.ID, t.tmpl, a.spec, a.specRefs, depth)
			a.bequeathed = w != nil
		}
	case v != nil && !v.Stored && v.Size <= valueMax:
		w = n.makeWill(j, o.ID, &mobulav1.Will{Value: v.Encoded}, nil, v.Refs, depth)
	case t != nil && t.repeatable():
		w = n.taskWill(o.ID, t.tmpl, t.raw, t.refs, depth)
	}
	if w != nil {
		w.living = true
	}
	return w
}

// repeatable reports whether an heir could run a task again by what is known of it.
func (t *task) repeatable() bool {
	return t.raw != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !t.errand() && t.MayRunAgain() && t.Stream() == nil &&
		t.Stopped() == nil && t.extras().Deadline == 0
}

// taskWill makes the will of a result, with that of its template.
func (n *Node) taskWill(oid id.Object, t *template, spec []byte, refs []*ownership.Object, depth int) *will {
	j, sum := t.job, sha256.Sum256([]byte(t.key))
	key := id.Object(sum[:id.ObjectSize])
	shared := j.wills[key]
	if shared == nil {
		var code []*ownership.Object
		if t.code != nil {
			code = append(code, t.code)
		}
		m := proto.CloneOf(t.frame)
		m.Id = 0
		if shared = n.makeWill(j, key, &mobulav1.Will{Template: mustEncode(m)}, nil, code, depth); shared == nil {
			return nil
		}
		defer n.dropWill(j, shared)
	}
	return n.makeWill(j, oid, &mobulav1.Will{Submit: spec, Needs: key[:]}, []*will{shared}, refs, depth)
}

// makeWill enters a will, with one use, and those of the objects that it refers to. It returns nil when one of these would be lost, or there is no room.
func (n *Node) makeWill(j *job, oid id.Object, m *mobulav1.Will, needs []*will, refs []*ownership.Object, depth int) *will {
	for _, o := range refs {
		m.Needs = append(m.Needs, o.ID[:]...)
		if w := n.willOf(j, o, inlineMax, depth-1); w != nil {
			needs = append(needs, w)
		} else if depth == 1 || n.bequeathable(j, o) || o.Value() != nil && !o.Value().Stored && len(o.Value().Refs) > 0 {
			return nil // of any other the heir may have the original
		}
	}
	w := &will{id: oid, text: sealWill(m), needs: needs, uses: 1}
	if len(w.text) > willMax || j.lineage+w.size() > int(j.MaxBytes/lineageShare) || slices.ContainsFunc(needs, func(x *will) bool { return x.depth >= willDepthMax }) {
		return nil
	}
	for _, need := range needs {
		need.uses++
		w.depth = max(w.depth, need.depth+1)
	}
	if j.wills == nil {
		j.wills = make(map[id.Object]*will)
	}
	j.wills[oid] = w
	j.lineage += w.size()
	return w
}

func (w *will) size() int { return len(w.text) + willOverhead }

// outliveObject ends the use that an object, which is freed, has of its will.
func (n *Node) outliveObject(j *job, oid id.Object) {
	if w := j.wills[oid]; w != nil && w.living {
		w.living = false
		n.dropWill(j, w)
	}
}

// revokeWill takes the will of an object back, whoever needs it.
func (n *Node) revokeWill(j *job, oid id.Object) {
	if w := j.wills[oid]; w != nil {
		n.outliveObject(j, oid)
		n.eraseWill(j, w)
	}
}

// dropWill ends one use of a will.
func (n *Node) dropWill(j *job, w *will) {
	if w.uses--; w.uses > 0 {
		return
	}
	n.eraseWill(j, w)
	j.lineage -= w.size()
	for _, need := range w.needs {
		n.dropWill(j, need)
	}
}

func mustEncode(m interface{ MarshalVT() ([]byte, error) }) []byte {
	encoded, err := m.MarshalVT()
	if err != nil {
		panic("invariant: a message can be written: " + err.Error())
	}
	return encoded
}
