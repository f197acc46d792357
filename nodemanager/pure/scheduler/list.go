package scheduler

// links are a value's pointers within one list.
type links[T any] struct {
	next, prev *T
	in         bool
}

// linked is a value that carries its own links.
type linked[T any] interface {
	*T
	links() *links[T]
}

// list is an intrusive doubly linked list. Adding a value that is already in the list, or removing one that is not,
// does nothing.
type list[T any, P linked[T]] struct {
	first, last *T
	n           int
}

func (l *list[T, P]) pushBack(v *T) {
	k := P(v).links()
	if k.in {
		return
	}
	*k = links[T]{prev: l.last, in: true}
	if l.last == nil {
		l.first = v
	} else {
		P(l.last).links().next = v
	}
	l.last = v
	l.n++
}

func (l *list[T, P]) remove(v *T) {
	k := P(v).links()
	if !k.in {
		return
	}
	if k.prev == nil {
		l.first = k.next
	} else {
		P(k.prev).links().next = k.next
	}
	if k.next == nil {
		l.last = k.prev
	} else {
		P(k.next).links().prev = k.prev
	}
	*k = links[T]{}
	l.n--
}

// moveToBack moves a value to the end of the list, if it is in the list.
func (l *list[T, P]) moveToBack(v *T) {
	if P(v).links().in && l.last != v {
		l.remove(v)
		l.pushBack(v)
	}
}

// place identifies a kind of laneSet. A lane is in at most one set of each kind.
type place uint8

const (
	ofWorker  place = iota // all lanes of a worker
	ofClass                // the lanes of a class that run tasks
	notFull                // the lanes of a class that may take more tasks
	pipelined              // the scheduler's lanes with tasks behind the head
	// The scheduler's lanes that hold resources for tasks, and not for actors or their constructors.
	leased
	places
)

// laneSet is an unordered set of lanes. Each lane stores its position in the slice.
type laneSet struct {
	lanes []*Lane
	place place
}

func (s *laneSet) add(l *Lane) {
	if l.at[s.place] == 0 {
		s.lanes = append(s.lanes, l)
		l.at[s.place] = int32(len(s.lanes))
	}
}

func (s *laneSet) remove(l *Lane) {
	i := l.at[s.place]
	if i == 0 {
		return
	}
	last := len(s.lanes) - 1
	moved := s.lanes[last]
	s.lanes[i-1] = moved
	moved.at[s.place] = i
	s.lanes[last] = nil
	s.lanes = s.lanes[:last]
	l.at[s.place] = 0
}
