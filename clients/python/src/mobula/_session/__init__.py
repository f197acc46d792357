"""The client side of a session with a node.

A session submits tasks, puts objects, waits for results and counts references (a hold is a reference count). In a
worker it also receives tasks and returns their outcomes. It handles only ids and encoded values. Higher layers convert
Python values and exceptions.

`Session` has three layers on top of the inner loops (`_wire/pure.py`), and each layer uses the layers below it:

* `objects` tracks the state of objects.
* `connection` sends and receives the frames that change this state.
* `session` is the interface that other packages call.

The session also has components with their own state: `registry`, `queries`, `failures`, `waits`, `payloads` with
`store/`, and in a worker `work` with its `items`. `remote/` has the session of a driver on another machine.

# Reading

Waiting threads read the socket themselves, so no extra thread is needed. The first waiting thread becomes the
**leader** and reads. The other waiting threads are followers: each is parked on its own lock, and the leader wakes it
when its result arrives. When the leader's own result arrives, a follower becomes the leader. The session's reader
thread reads if there is no leader, and callbacks, notices or requests for memory are expected. A worker's main thread
runs tasks, so the node sends it SIGURG when an urgent frame has arrived. If another thread reads that frame, it signals
the main thread too (`main_thread`). A driver that waits for many results pauses before it reads (`batching`).

# Writing

Frames are appended to one buffer. The appending thread writes the first few frames of a burst immediately, and later
writes on every 32nd frame. The next waiting thread writes the remaining frames. Otherwise a thread in C writes them
within a few milliseconds, without the interpreter lock (`_c/deferred.c`). If the extension is missing, the flusher
thread does that.
While an async actor has a backlog of calls, their results are gathered for a few milliseconds in the same way
(`Connection.kick_result`).

# Locks

The session's `lock` guards all state, including that of the components, except for state that only the leader uses. It
is held for microseconds, and never during a system call or a callback. A thread that also needs the socket's write lock
takes the write lock first. Finalizers take no lock: they append ids to `_released`, and the next thread that holds the
lock processes them.

A signal handler may raise an exception in the main thread wherever Python checks for signals: after a call and at the
end of a loop iteration (see `_wire/conn.py`). The comments call such an exception an interrupt. Each state change is
therefore a sequence of plain assignments that ends in one append, and handling a frame twice is harmless.

Since Python 3.13, a conditional jump back to the start of a loop is not protected by the enclosing `with` or `try`. An
interrupt there would skip the release of a lock. So such a loop is in a function of its own, or it is a `for` or
`while True` whose last statement is not an `if`. `tests/session/test_locks.py` checks the bytecode.
"""
