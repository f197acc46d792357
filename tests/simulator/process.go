package simulator

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// exitCause says why a process has exited.
type exitCause string

const (
	returned exitCause = "its program has returned"
	crashed  exitCause = "it has crashed"
	byNode   exitCause = "its node has stopped it"
	withNode exitCause = "its node is gone"
)

// The functions that every process has. The arguments of a task say which script it runs.
const taskFunction, actorClass, actorMethod = "Task", "Actor", "Actor.Call"

// process is a driver or a worker, with its session. It is a client of the protocol in docs/internals/protocol, and
// calls itself a Go program unless it runs in a built environment.
type process struct {
	name          string
	world         *world
	node          *node
	rand          *rand.Rand
	conn, nodeEnd *network.Conn
	worker        *worker // nil in a driver
	job           *job    // nil in a worker
	runs          []*run

	exited  time.Duration
	end     exitCause
	killed  bool           // its node has asked it to exit, or has sent SIGKILL
	changed network.Signal // for the scripts, after frames have arrived or time has passed
	gone    network.Signal

	welcome   *mobulav1.Welcome
	ids       uint64
	submitted []id.Task // by sequence number, from 1
	templates map[string]uint32
	objects   map[id.Object]*object
	queries   uint64
	replies   map[uint64]*mobulav1.Reply
	grants    map[uint64]*mobulav1.Grant
}

// object is an object that a process holds.
type object struct {
	holds    int
	expected bool   // the node will send a Result without being asked
	value    []byte // nil until a Result has had it
	copied   bool   // the process has read the value from its node's store
}

// newProcess connects a process to a node. A worker has no name of its own.
func (w *world) newProcess(n *node, name string) *process {
	if name == "" {
		name = fmt.Sprintf("w%d", len(n.pool.workers)+1)
	}
	name += "@" + n.name
	p := &process{
		name:      name,
		world:     w,
		node:      n,
		rand:      w.clock.Rand(name),
		templates: make(map[string]uint32),
		objects:   make(map[id.Object]*object),
		replies:   make(map[uint64]*mobulav1.Reply),
		grants:    make(map[uint64]*mobulav1.Grant),
	}
	open := func() bool { return n.thaw == nil }
	p.conn, p.nodeEnd = network.Pipe(w.clock.NewQueue(name, localLatency, open),
		w.clock.NewQueue(name, localLatency, open))
	p.conn.Framed, p.nodeEnd.Framed, p.conn.Unread = true, true, true
	p.conn.OnReceive, p.conn.OnEnd = p.receive, func(error) { p.exit(byNode) }
	p.nodeEnd.OnReceive = func(data []byte) { w.history.trace.frames(Everything, name, n.name, data) }
	w.history.processes = append(w.history.processes, p)
	return p
}

func (p *process) hello(h *mobulav1.Hello) {
	h.ProtocolVersion, h.ResultCreditBytes, h.NoDescriptors = wire.ProtocolVersion, 1<<40, true
	h.Language = cmp.Or(h.GetLanguage(), mobulav1.Language_LANGUAGE_GO)
	for _, name := range []string{taskFunction, actorClass, actorMethod} {
		h.Functions = append(h.Functions, &mobulav1.FunctionInfo{Name: name, Fingerprint: 1})
	}
	p.send(mobulav1.FrameKind_FRAME_KIND_HELLO, h)
}

func (p *process) send(kind mobulav1.FrameKind, m message) {
	payload := encode(m)
	frame := binary.LittleEndian.AppendUint32(make([]byte, 0, wire.HeaderSize+len(payload)), uint32(len(payload)))
	// It fails only after the exit.
	_, _ = p.conn.Write(append(binary.LittleEndian.AppendUint32(frame, uint32(kind)), payload...))
}

// decode returns the message in a payload.
func decode[M any, P interface {
	*M
	message
}](payload []byte) P {
	m := P(new(M))
	must(m.UnmarshalVT(payload))
	return m
}

func (p *process) receive(data []byte) {
	p.world.history.trace.frames(Everything, p.node.name, p.name, data)
	for frame := range network.Frames(data) {
		if p.exited == 0 {
			p.onFrame(kindOf(frame), frame[wire.HeaderSize:])
		}
	}
	p.changed.Broadcast()
}

func (p *process) onFrame(kind mobulav1.FrameKind, payload []byte) {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_WELCOME:
		p.welcome = decode[mobulav1.Welcome](payload)
	case mobulav1.FrameKind_FRAME_KIND_RESULT:
		p.onResult(decode[mobulav1.Result](payload))
	case mobulav1.FrameKind_FRAME_KIND_REPLY:
		m := decode[mobulav1.Reply](payload)
		p.replies[m.GetId()] = m
	case mobulav1.FrameKind_FRAME_KIND_GRANT:
		m := decode[mobulav1.Grant](payload)
		p.grants[m.GetId()] = m
	case mobulav1.FrameKind_FRAME_KIND_REFUSED, mobulav1.FrameKind_FRAME_KIND_GOODBYE,
		mobulav1.FrameKind_FRAME_KIND_EXIT:
		p.exit(byNode)
	case mobulav1.FrameKind_FRAME_KIND_NOTICE:
		if p.job != nil {
			p.job.warnings = append(p.job.warnings, decode[mobulav1.Notice](payload).GetLines()...)
		}
	default:
		if p.worker != nil {
			p.worker.onFrame(kind, payload)
		}
	}
}

func (p *process) onResult(m *mobulav1.Result) {
	var oid id.Object
	if m.GetSequence() == 0 {
		oid = id.Object(m.GetObjectId())
	} else if oid = p.submitted[m.GetSequence()-1].Object(m.GetIndex()); m.GetIndex() > 0 {
		// An item comes with a hold.
		if p.object(oid).holds++; p.objects[oid.Task().Object(0)] == nil {
			p.release(oid)
		}
	}
	if x := p.world.history.byID[oid.Task()]; m.GetSequence() > 0 {
		x.delivered, x.failed = true, x.failed || isError(m.GetValue())
	}
	// An error is judged even if no script reads it.
	if x := p.world.history.byID[oid.Task()]; m.GetSequence() > 0 && x.op.Kind != scenario.Actor && x.op.Items == 0 &&
		isError(m.GetValue()) {
		p.world.history.checkError(x, x.parent, errorvalue.Decode(m.GetValue()))
	}
	if o := p.objects[oid]; o != nil {
		if o.expected = false; o.value == nil && len(m.GetValue()) > 0 {
			o.value = m.GetValue()
		}
	}
}

func isError(value []byte) bool {
	return decode[mobulav1.Value](value).GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR
}

func (p *process) object(oid id.Object) *object {
	if p.objects[oid] == nil {
		p.objects[oid] = new(object)
	}
	return p.objects[oid]
}

// hold adds a hold. Like a real client, the process has only one hold on each object at its node.
func (p *process) hold(oid id.Object) {
	if o := p.object(oid); o.holds == 0 {
		p.send(mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: oid[:]})
	}
	p.objects[oid].holds++
}

// adopt counts a hold that the node has given to the process.
func (p *process) adopt(oid id.Object) {
	if o := p.object(oid); o.holds > 0 {
		p.send(mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
	p.objects[oid].holds++
}

func (p *process) release(oid id.Object) {
	if p.objects[oid].holds--; p.objects[oid].holds == 0 {
		delete(p.objects, oid)
		p.send(mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
}

func (p *process) newID() (task id.Task) {
	p.ids++
	binary.BigEndian.PutUint64(task[copy(task[:], p.welcome.GetIdRoot()):], p.ids)
	return task
}

// template returns the number of a template, and registers the template at its first use.
func (p *process) template(m *mobulav1.Template) uint32 {
	key := string(encode(m))
	if p.templates[key] == 0 {
		m.Id = uint32(len(p.templates) + 1)
		p.templates[key] = m.GetId()
		p.send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m)
	}
	return p.templates[key]
}

// submit sends a Submit, and counts the hold on its result.
func (p *process) submit(m *mobulav1.Submit) {
	task := id.Task(m.GetTaskId())
	p.submitted = append(p.submitted, task)
	m.Sequence = uint64(len(p.submitted))
	p.objects[task.Object(0)] = &object{holds: 1, expected: true}
	p.send(mobulav1.FrameKind_FRAME_KIND_SUBMIT, m)
}

func (p *process) query(q *mobulav1.Query) *mobulav1.Reply {
	p.queries++
	q.Id = p.queries
	p.send(mobulav1.FrameKind_FRAME_KIND_QUERY, q)
	p.await(func() bool { return p.replies[q.GetId()] != nil })
	return p.replies[q.GetId()]
}

// store writes bytes into the object store, and returns their location.
func (p *process) store(data []byte) *mobulav1.Block {
	p.queries++
	number := p.queries
	p.send(mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST,
		&mobulav1.GrantRequest{Id: number, Bytes: uint64(len(data)), ByNode: true})
	p.await(func() bool { return p.grants[number] != nil })
	b := &mobulav1.Block{Segment: p.grants[number].GetSegment(), Size: uint64(len(data))}
	if e := p.query(&mobulav1.Query{
		Kind: &mobulav1.Query_CopyBlock{CopyBlock: b}, BlockData: data,
	}).GetError(); e != nil {
		panic(fmt.Sprintf("invariant: the store has room: %v, %v", p.grants[number].GetError(), e))
	}
	return b
}

// await blocks until a condition holds. If the process exits, so does the calling goroutine.
func (p *process) await(condition func() bool) {
	for {
		if p.exited != 0 {
			runtime.Goexit()
		}
		if condition() {
			return
		}
		p.changed.Wait()
	}
}

func (p *process) crash() { p.exit(crashed) }

func (p *process) exit(cause exitCause) {
	if p.exited != 0 {
		return
	}
	if cause == byNode && (p.node.isDown() || p.node.stopping) {
		cause = withNode
	}
	w := p.world
	p.exited, p.end = w.clock.Now(), cause
	if len(p.runs) > 0 {
		w.history.event("%s exits, because %s", p.name, cause)
	}
	_ = p.conn.Close() // It cannot fail.
	if p.worker != nil {
		p.worker.onExit()
	} else {
		w.driverExited(p.job)
	}
	p.changed.Broadcast()
	p.gone.Broadcast()
}
