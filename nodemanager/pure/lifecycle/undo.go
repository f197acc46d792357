package lifecycle

// If a durable call fails with an error that is retried, a restart of its actor undoes the attempt. A call that ran
// behind that attempt would see its effect, and would have to run again. So while a worker has an attempt that may be
// undone, the later calls stay in their queues, where a restart costs them nothing.

// undo is an actor's part in that.
type undo struct {
	undoable *Task  // the call that was sent last, if its attempt may be undone
	doomed   uint32 // the incarnation that is about to be restarted, or 0
}

// WouldRetry reports whether a task that an executor has is retried if it fails now with a retryable error.
func (t *Task) WouldRetry(now int64) bool { return t.mayRetry() && !t.expiredBy(now) }

// isFull reports whether the executor of an actor must get no further call now.
func (a *Actor) isFull(window int) bool {
	return len(a.inFlight) >= window || a.class.Durable && a.awaitsUndo()
}

func (a *Actor) awaitsUndo() bool {
	last := len(a.inFlight) - 1
	return a.doomed == a.incarnation || last >= 0 && a.inFlight[last] == a.undoable
}

// noteDurableCall notes that the executor of a durable actor has got a call.
func (a *Actor) noteDurableCall(t *Task) {
	if a.undoable = nil; t.Spec.RetriesErrors && t.mayRetry() && !a.executor.remote {
		a.undoable = t
	}
}

// AttemptKept records that a run of a durable call is not undone, so that the later calls can be sent.
func (r Routing) AttemptKept(a *Actor, run uint64, now int64) {
	if a.undoable != nil && a.undoable.Run == run {
		r.m.now, a.undoable = now, nil
		r.m.sendCalls(a)
	}
}

// ExpectRollBack records that the current incarnation of a durable actor is about to be restarted from its committed
// state. It gets no further calls.
func (a *Actor) ExpectRollBack() { a.doomed = a.incarnation }

// NoteSent records that a durable call is sent now, unless it has been sent before.
func (r Routing) NoteSent(t *Task, now int64) {
	if x := r.m.extra(t); x.sentAt == 0 {
		x.sentAt = max(1, now)
	}
}

// SentAt returns when the first attempt of a durable call that may have an effect was sent, or 0 if there is none. An
// attempt whose error is retried has no effect, and shows that no earlier attempt has one.
func (t *Task) SentAt() int64 {
	if t.Extra == nil {
		return 0
	}
	return t.Extra.sentAt
}

// forgetSent makes SentAt return 0.
func (t *Task) forgetSent() {
	if t.Extra != nil {
		t.Extra.sentAt = 0
	}
}

// OldestSent returns the earliest SentAt among the unfinished calls of a caller, whose call t is being sent. It returns
// 0 if that would take a search through the queues. isOwn tells the calls of that caller from others.
func (a *Actor) OldestSent(t *Task, isOwn func(*Task) bool) int64 {
	if t.attempt > 1 || !a.front.empty() || !a.reconstructions.empty() {
		return 0
	}
	oldest := t.SentAt()
	for _, call := range a.inFlight {
		if sent := call.SentAt(); sent != 0 && isOwn(call) {
			if oldest = min(oldest, sent); call.attempt == 1 {
				break // The calls behind a first attempt were sent later.
			}
		}
	}
	return oldest
}
