package simulator

import (
	"encoding/binary"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// ref is a bound variable. Unless it is a placement group or a pickled handle, it has one hold in its process.
type ref struct {
	work    *work
	held    bool
	pickled bool
	// For a stream: how many items were read, and whether the reader has seen the end.
	items  uint32
	closed bool
}

func (r *ref) object() id.Object { return r.work.id.Object(0) }

// variables are the refs of a script or of an actor.
type variables map[scenario.Var]*ref

// contents is what a value says about itself, so that a reader can check that it has got the right value.
type contents struct {
	origin int    // the number of the work whose arguments or result it is
	item   uint32 // the index of an item, or the number of items at the end of a stream
	inside []entry
	// run is the number of the run that has written a bulky value, from 1. Each entry of its padding repeats it, so
	// that bytes of two runs cannot pass for one value.
	run uint32
}

// entry is a variable inside a value. If it is held, the value's list of refs has its id, which a node may have
// replaced. An entry without a variable is padding.
type entry struct {
	variable scenario.Var
	work     int
	held     bool
}

// entrySize is the size of an encoded entry in bytes.
const entrySize = 12

func (c contents) encode() []byte {
	numbers := []uint32{uint32(c.origin), c.item}
	for _, e := range c.inside {
		held := uint32(0)
		if e.held {
			held = 1
		}
		numbers = append(numbers, uint32(e.variable), uint32(e.work), held)
	}
	for c.run != 0 && 4*len(numbers) < scenario.BulkyBytes {
		numbers = append(numbers, 0, c.run, uint32(len(numbers)))
	}
	encoded, err := binary.Append(nil, binary.LittleEndian, numbers)
	must(err)
	return encoded
}

// decodeContents returns the origin -1 for bytes that no script has written.
func decodeContents(encoded []byte) contents {
	numbers := make([]uint32, len(encoded)/4)
	if _, err := binary.Decode(encoded, binary.LittleEndian, numbers); err != nil || len(numbers)%3 != 2 {
		return contents{origin: -1}
	}
	c := contents{origin: int(numbers[0]), item: numbers[1]}
	for i := 2; i < len(numbers); i += 3 {
		switch e := numbers[i:]; {
		case e[0] != 0:
			c.inside = append(c.inside, entry{scenario.Var(e[0]), int(e[1]), e[2] == 1})
		case len(encoded) < scenario.BulkyBytes:
		case e[1] == 0 || c.run != 0 && e[1] != c.run || e[2] != uint32(i):
			return contents{origin: -1}
		default:
			c.run = e[1]
		}
	}
	return c
}

// pack returns the encoded value of some work, with those of the named variables that are bound.
func (s *script) pack(x *work, item uint32, names []scenario.Var, stored bool) []byte {
	c, v := contents{origin: x.number, item: item}, &mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK}
	var contains []*work
	for _, name := range names {
		if r := s.lookUp(name); r != nil && !r.pickled {
			c.inside = append(c.inside, entry{name, r.work.number, r.held})
			if oid := r.object(); r.held {
				v.Refs = append(v.Refs, oid[:]...)
				if x == s.work || x.op.Kind == scenario.Put {
					contains = append(contains, r.work)
				} else {
					x.passed = append(x.passed, r.work)
				}
				// Another call of the actor may drop the variable while this script waits for the store.
				s.bind(-name, r.work)
			}
		}
	}
	if x != s.work {
		c.inside = append(c.inside, make([]entry, x.op.Padding/entrySize)...)
	}
	if x.op.Bulky && stored {
		c.run = uint32(max(len(x.runs), 1))
	}
	if v.Meta = c.encode(); stored {
		v.Meta, v.Block = nil, s.process.store(v.GetMeta())
	}
	x.contains = append(x.contains, contains...) // A script that dies while it waits for the store leaves no value.
	return encode(v)
}

// unpack checks that a value belongs to some work, and binds the variables inside it. It returns the value's item.
func (s *script) unpack(x *work, v *mobulav1.Value) (item uint32) {
	data := v.GetMeta()
	if v.GetBlock() != nil {
		data = s.process.query(&mobulav1.Query{Kind: &mobulav1.Query_CopyBlock{CopyBlock: v.GetBlock()}}).GetBlockData()
	}
	c, refs := decodeContents(data), v.GetRefs()
	if c.origin != x.number || len(refs) != id.ObjectSize*count(c.inside, func(e entry) bool { return e.held }) {
		s.history.report(wrongValue, x, "%v has got %x, with the refs %x, as the value of %v", s.run,
			data[:min(len(data), 256)], refs, x)
		return 0
	}
	if x != s.code {
		checkOneResult(s.history, x, s.run, c.item)
	}
	if c.run > 1 {
		s.history.counts[reconstructedRead]++
	}
	for _, e := range c.inside {
		if !e.held {
			s.vars[e.variable] = &ref{work: s.history.works[e.work]}
			continue
		}
		s.bind(e.variable, s.history.byID[id.Task(refs[:id.TaskSize])])
		refs = refs[id.ObjectSize:]
	}
	return c.item
}

// bind gives a variable a new hold on the ref of some work.
func (s *script) bind(name scenario.Var, x *work) {
	s.process.hold(x.id.Object(0))
	s.assign(s.vars, name, &ref{work: x, held: true})
}

// assign sets a variable to a ref whose hold the caller has taken.
func (s *script) assign(vars variables, name scenario.Var, r *ref) {
	s.process.drop(vars, name)
	if vars[name] = r; r.work.kept[s.process.node] == 0 {
		r.work.kept[s.process.node] = s.history.clock.Now()
	}
}

// lookUp returns a variable of the script or of its actor, or nil.
func (s *script) lookUp(name scenario.Var) *ref {
	if r := s.vars[name]; r != nil || s.incarnation == nil {
		return r
	}
	return s.incarnation.state[name]
}

// nobodyReads is the count of Consumed for a stream without a reader.
const nobodyReads = 1 << 63

// drop releases a variable, if it is bound.
func (p *process) drop(vars variables, name scenario.Var) {
	r := vars[name]
	if delete(vars, name); r == nil || !r.held {
		return
	}
	if oid := r.object(); r.work.op.Items > 0 {
		p.send(mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{ObjectId: oid[:], Items: nobodyReads})
		for i := range uint32(r.work.op.Items) {
			if item := r.work.id.Object(i + 1); p.objects[item] != nil {
				p.release(item)
			}
		}
	}
	p.release(r.object())
	p.world.history.abandonOrphans()
}

func (p *process) releaseAll(vars variables) {
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		p.drop(vars, name)
	}
}
