/* Deferred output, and the thread that writes it when it is due.
 *
 * The thread never takes the interpreter lock, so user code cannot delay it. It never blocks on the socket either.
 * Usually the session takes the bytes back earlier, and writes them together with later frames. */
#include "fast.h"

#include <errno.h>
#include <pythread.h>
#include <stdlib.h>
#include <unistd.h>

static const int64_t NEVER = INT64_MAX;
static const int64_t RETRY_NS = 5000000; /* the pause after a write to a full socket */

struct Deferred {
    int fd;
    pid_t pid;                 /* a forked child has no thread, and may have inherited a mutex that is held */
    PyThread_type_lock bell;   /* releasing it wakes the thread */
    PyThread_type_lock exited; /* the thread releases it last */
    PyThread_type_lock mutex;  /* guards the fields below; its holder never waits for the interpreter lock */
    bool rung, stopping;
    int64_t due;   /* when the bytes must be written */
    int64_t wakes; /* when the thread wakes by itself */
    size_t size;
    char bytes[OUT_MAX];
};

/* Writes as many bytes as the socket accepts. After an error the bytes stay, so that the session's next write reports
 * the error. Needs the mutex. */
static void write_due(Deferred *self, int64_t now)
{
    ssize_t sent = send(self->fd, self->bytes, self->size, SEND_FLAGS);
    if (sent > 0) {
        self->size -= (size_t)sent;
        memmove(self->bytes, self->bytes + sent, self->size);
    }
    bool failed = sent < 0 && errno != EAGAIN && errno != EINTR;
    self->due = self->size == 0 || failed ? NEVER : now + RETRY_NS;
}

static void serve(void *argument)
{
    Deferred *self = argument;
    PyThread_acquire_lock(self->mutex, WAIT_LOCK);
    while (!self->stopping) {
        int64_t now = monotonic_ns();
        if (self->due <= now)
            write_due(self, now);
        self->wakes = self->due;
        PY_TIMEOUT_T timeout_us = self->due == NEVER ? -1 : (self->due - now) / 1000 + 1;
        PyThread_release_lock(self->mutex);
        bool woken = PyThread_acquire_lock_timed(self->bell, timeout_us, 0) == PY_LOCK_ACQUIRED;
        PyThread_acquire_lock(self->mutex, WAIT_LOCK);
        if (woken)
            self->rung = false;
    }
    PyThread_release_lock(self->mutex);
    PyThread_release_lock(self->exited);
}

/* Releases the mutex, and then wakes the thread if it must act before it wakes by itself. */
static void unlock_and_wake(Deferred *self)
{
    bool ring = !self->rung && (self->stopping || self->due < self->wakes);
    self->rung |= ring;
    PyThread_release_lock(self->mutex);
    if (ring)
        PyThread_release_lock(self->bell);
}

static void destroy(Deferred *self)
{
    PyThread_type_lock locks[] = {self->bell, self->exited, self->mutex};
    for (size_t i = 0; i < sizeof locks / sizeof *locks; i++)
        if (locks[i] != NULL)
            PyThread_free_lock(locks[i]);
    free(self);
}

Deferred *deferred_start(int fd)
{
    Deferred *self = calloc(1, sizeof *self);
    if (self == NULL)
        return NULL;
    self->fd = fd;
    self->pid = getpid();
    self->due = self->wakes = NEVER;
    self->bell = PyThread_allocate_lock();
    self->exited = PyThread_allocate_lock();
    self->mutex = PyThread_allocate_lock();
    if (self->bell != NULL && self->exited != NULL && self->mutex != NULL && PyThread_acquire_lock(self->bell, NOWAIT_LOCK) &&
        PyThread_acquire_lock(self->exited, NOWAIT_LOCK) && PyThread_start_new_thread(serve, self) != (unsigned long)-1)
        return self;
    destroy(self);
    return NULL;
}

void deferred_stop(Deferred *self)
{
    if (self == NULL || self->pid != getpid())
        return;
    PyThread_acquire_lock(self->mutex, WAIT_LOCK);
    self->stopping = true;
    unlock_and_wake(self);
    PyThread_acquire_lock(self->exited, WAIT_LOCK);
    destroy(self);
}

bool deferred_add(Deferred *self, const char *bytes, size_t size, int64_t due)
{
    PyThread_acquire_lock(self->mutex, WAIT_LOCK);
    bool fits = size <= OUT_MAX - self->size;
    if (fits) {
        memcpy(self->bytes + self->size, bytes, size);
        self->size += size;
        if (due < self->due)
            self->due = due;
    }
    unlock_and_wake(self);
    return fits;
}

PyObject *deferred_take(Deferred *self, PyObject *later)
{
    PyThread_acquire_lock(self->mutex, WAIT_LOCK);
    Py_ssize_t length = PyBytes_Size(later);
    PyObject *all = self->size == 0 ? Py_NewRef(later) : PyBytes_FromStringAndSize(NULL, (Py_ssize_t)self->size + length);
    if (all != NULL && self->size > 0) {
        memcpy(PyBytes_AsString(all), self->bytes, self->size);
        memcpy(PyBytes_AsString(all) + self->size, PyBytes_AsString(later), (size_t)length);
        self->size = 0;
        self->due = NEVER;
    }
    PyThread_release_lock(self->mutex);
    return all;
}
