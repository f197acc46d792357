package session

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"weak"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/id"
)

// errOtherDriver is the error of an object that comes from another call of Init.
var errOtherDriver = errors.New("the ref or the actor handle belongs to another session")

// adoptions lets a session use the objects of its driver's earlier sessions. docs/internals/protocol/recovery.md
// describes the node's side.
type adoptions struct {
	mu      sync.Mutex                         // guards the fields below; it may be taken while Session.mu is held
	aliases map[id.Object]id.Object            // the actors that GetIfExists has found for this session's handles
	handles map[weak.Pointer[Object]]*adoption // by the earlier handle
}

// adoption is the handle of an actor in a later session. It lives as long as the earlier handle, unless the node fails
// to find the actor.
type adoption struct {
	handle  Object
	hold    *Object // nil until the node has answered
	cleanup runtime.Cleanup
}

// Adopt returns the object that stands for o in s. For a ref, it waits until the node has borrowed the object. An actor
// can be called at once, because the node queues the calls until it has found the actor.
func Adopt(ctx context.Context, s *Session, o *Object, isActor bool) (*Object, error) {
	switch {
	case o.s == s:
		return o, nil
	case s.config.Driver == nil || s.config.Driver != o.s.config.Driver:
		return nil, errOtherDriver
	case isActor && s.welcome.GetAdopts():
		return s.adoptions.handle(s, o)
	}
	if failure := Failure(o.s); failure != nil {
		return nil, &LostError{Value: failure}
	}
	// An abandoned query would leave a hold behind. The node limits the wait.
	r, err := s.Query(context.WithoutCancel(ctx), &mobulav1.Query{Kind: &mobulav1.Query_Adopt{Adopt: o.id[:]}})
	if err != nil {
		return nil, err
	}
	if r.GetError() != nil {
		return nil, &LostError{Value: r.GetError()}
	}
	return s.Held(o.id), nil
}

// AdoptedBy is Adopt for the codec. It returns a nil hold if the sender is not a session of the same driver.
func (o *Object) AdoptedBy(sender any, isActor bool) (oid id.Object, hold any, err error) {
	s, ok := sender.(*Session)
	if !ok || s.config.Driver == nil || s.config.Driver != o.s.config.Driver {
		return oid, nil, nil
	}
	adopted, err := Adopt(context.Background(), s, o, isActor)
	if err != nil {
		return oid, nil, err
	}
	return adopted.id, adopted, nil
}

// Failure returns the error of the work that a closed session has lost, or nil if the session is open.
func Failure(s *Session) *mobulav1.ErrorValue {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		return nil
	}
	return s.lostError()
}

func (a *adoptions) handle(s *Session, earlier *Object) (*Object, error) {
	oid, key := earlier.s.adoptions.resolve(earlier.id), weak.Make(earlier)
	s.mu.Lock()
	defer s.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.handles[key]; x != nil {
		return &x.handle, nil
	}
	reply, err := startQueryLocked(s, &mobulav1.Query{Kind: &mobulav1.Query_Adopt{Adopt: slices.Clone(oid[:])}})
	if err != nil {
		return nil, err
	}
	s.conn.Kick()
	x := &adoption{cleanup: runtime.AddCleanup(earlier, a.forget, key)}
	x.handle.s, x.handle.id, x.handle.keep = s, oid, x
	if a.handles == nil {
		a.handles = make(map[weak.Pointer[Object]]*adoption)
	}
	a.handles[key] = x
	go func() { // A session that closes answers all its queries.
		if (<-reply).GetError() == nil {
			x.hold = s.Held(oid)
		} else {
			a.forget(key)
		}
		runtime.KeepAlive(earlier)
	}()
	return &x.handle, nil
}

func (a *adoptions) forget(key weak.Pointer[Object]) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.handles[key]; x != nil {
		x.cleanup.Stop()
		delete(a.handles, key)
	}
}

// close stops the cleanups, through which an earlier handle would keep each closed session in memory.
func (a *adoptions) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, x := range a.handles {
		x.cleanup.Stop()
	}
	a.handles = nil
}

// addAlias records Notice.alias.
func (a *adoptions) addAlias(pair []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.aliases == nil {
		a.aliases = make(map[id.Object]id.Object)
	}
	a.aliases[id.Task(pair).Object(0)] = id.Task(pair[id.TaskSize:]).Object(0)
}

// resolve returns the id by which other nodes know an actor.
func (a *adoptions) resolve(handle id.Object) id.Object {
	a.mu.Lock()
	defer a.mu.Unlock()
	if target, ok := a.aliases[handle]; ok {
		return target
	}
	return handle
}

// released forgets the aliases in a packed list of ids.
func (a *adoptions) released(ids []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for ; len(a.aliases) > 0 && len(ids) > 0; ids = ids[id.ObjectSize:] {
		delete(a.aliases, id.Object(ids))
	}
}

// WaitAcross is Session.Wait for objects that may belong to several sessions.
func WaitAcross(ctx context.Context, objects []*Object, k int, b Blocker) error {
	if first := objects[0].s; !slices.ContainsFunc(objects, func(o *Object) bool { return o.s != first }) {
		_, err := first.Wait(ctx, objects, k, b)
		return err
	}
	for ctx.Err() == nil {
		ready, missing := 0, make(map[*Session][]*Object)
		for _, o := range objects {
			if o.Ready() {
				ready++
			} else {
				missing[o.s] = append(missing[o.s], o)
			}
		}
		if ready >= k {
			return nil
		}
		round, finish := context.WithCancel(ctx)
		var waits sync.WaitGroup
		for s, own := range missing {
			waits.Go(func() {
				defer finish()
				_, _ = s.Wait(round, own, 1, nil) // It fails only when round is done.
			})
		}
		waits.Wait()
		finish()
	}
	return cause.Of(ctx)
}
