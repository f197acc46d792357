package session

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// unreadMax is how many unread errors, and how many settled failures, are remembered. Further errors are not
	// reported, and the oldest settled failures are forgotten.
	unreadMax = 10_000
	// At most warningsMax errors are reported within warningsWindow.
	warningsMax, warningsWindow = 10, 5 * time.Second
	// An unread error causes a garbage collection after collectDelay, because an idle program finds its dropped refs
	// only after minutes. Two such collections are at least collectInterval apart.
	collectDelay, collectInterval = time.Second, 30 * time.Second
)

// interest says who takes care of an object's error.
type interest uint8

const (
	interestNone      interest = iota
	interestElsewhere          // another process or another ref gets the error, or the program has given up the result
	interestRead               // this process reads the error
)

// isError reports whether an encoded value is an error. The format is the first field.
func isError(value []byte) bool {
	const formatTag = 0x08
	return len(value) > 1 && value[0] == formatTag && value[1] == byte(mobulav1.ValueFormat_VALUE_FORMAT_ERROR)
}

// interestLocked returns the interest in an outcome that has just arrived. A get counts only if it is still waiting,
// and it is then sure to return the outcome.
func (o *Object) interestLocked() interest {
	if slices.ContainsFunc(o.waiters, func(w *waiter) bool { return w.here && w.need > 0 }) {
		return interestRead
	}
	return o.interest
}

// MarkRead records that the program has seen the outcome of an object that is ready.
func (o *Object) MarkRead() {
	if o.state.Load() == stateHere && isError(o.value) {
		o.s.unread.add(o.id, o.value, interestRead, false)
	}
}

// IgnoreError keeps the object's error from being reported as unhandled.
func (o *Object) IgnoreError() {
	if o.state.Load() == statePending {
		o.s.mu.Lock()
		o.interest = max(o.interest, interestElsewhere)
		o.s.mu.Unlock()
	}
	if o.state.Load() == stateHere && isError(o.value) {
		o.s.unread.add(o.id, o.value, interestElsewhere, false)
	}
}

// unreadErrors reports the error of a call if its ref is dropped, or the session is closed, before it is read.
//
// One failure can be the error of many objects: of several results, of the tasks that take them as arguments, and of
// all calls of a dead actor. It is reported at most once, and not at all if the program has read one of those errors.
type unreadErrors struct {
	warn func(lines []string) // nil if nothing is reported

	reporting sync.Mutex // held while errors are reported, so that close waits for that; guards the next two fields
	window    time.Time  // when the first of the counted warnings was given
	warnings  int

	mu          sync.Mutex // guards the fields below; no other lock is taken under it
	held        map[id.Object][]byte
	due         []*mobulav1.ErrorValue
	settled     map[string]bool // the failures that were read or reported
	order       []string        // the keys of settled, oldest first
	collector   *time.Timer     // nil unless a collection is planned
	collectedAt time.Time
}

func (u *unreadErrors) init(warn func([]string)) {
	if os.Getenv("MOBULA_IGNORE_UNHANDLED_ERRORS") != "1" {
		u.warn, u.held, u.settled = warn, make(map[id.Object][]byte), make(map[string]bool)
	}
}

// add records the encoded error of an object, or a new interest in it. It may be called under the session's lock.
func (u *unreadErrors) add(oid id.Object, value []byte, in interest, released bool) {
	if u.warn == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.held, oid)
	switch {
	case in == interestRead:
		u.settleLocked(errorvalue.Origin(errorvalue.Decode(value)))
	case in == interestElsewhere:
	case released:
		u.abandonLocked(errorvalue.Decode(value))
	case len(u.held) < unreadMax && errorvalue.IsUnexpected(errorvalue.Origin(errorvalue.Decode(value))):
		u.held[oid] = value
		if u.collector == nil {
			u.collector = time.AfterFunc(max(collectDelay, time.Until(u.collectedAt.Add(collectInterval))), u.collect)
		}
	}
}

// constructorFailed takes the node's warning of a failed constructor, whose source is the actor.
func (u *unreadErrors) constructorFailed(n *mobulav1.Notice) {
	actor, err := hex.DecodeString(n.GetSource())
	if u.warn == nil || err != nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.abandonLocked(&mobulav1.ErrorValue{
		Kind:    mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		Reason:  mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED,
		ActorId: actor,
		Message: strings.Join(n.GetLines(), "\n"),
	})
}

// released reports the unread errors of a packed list of objects that this process no longer holds.
func (u *unreadErrors) released(packed []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.held) == 0 {
		return
	}
	for oid := range slices.Chunk(packed, id.ObjectSize) {
		if value, ok := u.held[id.Object(oid)]; ok {
			delete(u.held, id.Object(oid))
			u.abandonLocked(errorvalue.Decode(value))
		}
	}
}

// close reports all unread errors. A program cannot choose when its refs are collected, so it may have dropped them.
func (u *unreadErrors) close() {
	u.mu.Lock()
	for _, value := range u.held {
		u.abandonLocked(errorvalue.Decode(value))
	}
	clear(u.held)
	if u.collector != nil {
		u.collector.Stop()
	}
	u.mu.Unlock()
	u.report()
}

func (u *unreadErrors) collect() {
	u.mu.Lock()
	needed := len(u.held) > 0
	if u.collector = nil; needed {
		u.collectedAt = time.Now()
	}
	u.mu.Unlock()
	if needed {
		runtime.GC()
	}
}

// settleLocked records that a failure needs no further report, and returns whether that is new.
func (u *unreadErrors) settleLocked(e *mobulav1.ErrorValue) bool {
	key := string(e.GetTaskId())
	if e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED {
		key = string(e.GetActorId())
	}
	if key == "" || u.settled[key] {
		return key == ""
	}
	u.settled[key], u.order = true, append(u.order, key)
	if len(u.order) > unreadMax {
		delete(u.settled, u.order[0])
		u.order = u.order[1:]
	}
	return true
}

// abandonLocked plans the report of an error that nobody will read, if that is worth a warning.
func (u *unreadErrors) abandonLocked(e *mobulav1.ErrorValue) {
	origin := errorvalue.Origin(e)
	if !errorvalue.IsUnexpected(origin) || !u.settleLocked(origin) || len(u.due) == warningsMax {
		return
	}
	if u.due = append(u.due, origin); len(u.due) == 1 {
		time.AfterFunc(0, u.report) // The caller may hold the session's lock.
	}
}

func (u *unreadErrors) report() {
	u.reporting.Lock()
	defer u.reporting.Unlock()
	u.mu.Lock()
	due := u.due
	u.due = nil
	u.mu.Unlock()
	for _, e := range due {
		if time.Since(u.window) > warningsWindow {
			u.window, u.warnings = time.Now(), 0
		}
		if u.warnings++; u.warnings <= warningsMax {
			u.warn(warningOf(e))
		}
		if u.warnings == warningsMax {
			u.warn([]string{fmt.Sprintf("Further unhandled errors in the next %v are not shown.", warningsWindow)})
		}
	}
}

func warningOf(e *mobulav1.ErrorValue) []string {
	text := "Unhandled error (suppress with 'MOBULA_IGNORE_UNHANDLED_ERRORS=1'): "
	if e.GetFunction() != "" {
		text += e.GetFunction() + ": "
	}
	text += e.GetMessage() + "\n" + cmp.Or(e.GetStack(), e.GetCause().GetStack())
	return strings.Split(strings.TrimSpace(text), "\n")
}
