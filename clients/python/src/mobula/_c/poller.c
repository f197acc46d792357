/* Polls a socket briefly before its reader sleeps. mobula._wire.poller explains the rules and the constants. */
#include "fast.h"

#include <poll.h>
#include <sched.h>

enum { POLL_NS = 200000, SHORT_WAIT_NS = 1000000, GAIN_NS = 30000, BUDGET_START_NS = 1000000, BUDGET_MAX_NS = 20000000, PAUSE_FACTOR = 100, LOSS_MAX_NS = 10000000 };

struct Poller {
    PyObject_HEAD
    int64_t began, resume_at;
    int64_t balance; /* the budget minus BUDGET_START_NS */
    bool was_short;
};

static bool wait_began(Poller *self, int64_t now)
{
    bool wanted = self->was_short && now >= self->resume_at;
    self->began = now;
    self->was_short = false;
    return wanted;
}

static void poll_ended(Poller *self, int64_t now)
{
    int64_t elapsed = now - self->began;
    if (elapsed < POLL_NS) {
        self->balance = Py_MIN(self->balance + GAIN_NS, BUDGET_MAX_NS - BUDGET_START_NS);
        return;
    }
    self->balance -= Py_MIN(elapsed, LOSS_MAX_NS);
    if (self->balance <= -BUDGET_START_NS) {
        self->resume_at = now - self->balance * PAUSE_FACTOR;
        self->balance = 0;
    }
}

void wait_ended(Poller *self, int64_t now)
{
    self->was_short = now - self->began < SHORT_WAIT_NS;
}

static bool is_readable(int fd)
{
    struct pollfd input = {.fd = fd, .events = POLLIN};
    return poll(&input, 1, 0) > 0;
}

PollOutcome poll_briefly(Poller *self, int fd)
{
    if (!wait_began(self, monotonic_ns()) || fd < 0)
        return NOT_POLLED;
    if (is_readable(fd))
        return READABLE; /* the reader would not have slept, so polling has saved nothing */
    bool ready = false;
    while (!ready && monotonic_ns() - self->began < POLL_NS) {
        sched_yield();
        ready = is_readable(fd);
    }
    poll_ended(self, monotonic_ns());
    return ready ? READABLE : STILL_EMPTY;
}

static PyObject *poller_wait_began(PyObject *op, PyObject *time)
{
    long long now;
    return PyArg_Parse(time, "L", &now) ? PyBool_FromLong(wait_began((Poller *)op, now)) : NULL;
}

static PyObject *record(void (*event)(Poller *, int64_t), PyObject *op, PyObject *time)
{
    long long now;
    if (!PyArg_Parse(time, "L", &now))
        return NULL;
    event((Poller *)op, now);
    Py_RETURN_NONE;
}

static PyObject *poller_poll_ended(PyObject *op, PyObject *time)
{
    return record(poll_ended, op, time);
}

static PyObject *poller_wait_ended(PyObject *op, PyObject *time)
{
    return record(wait_ended, op, time);
}

static PyObject *poller_poll(PyObject *op, PyObject *descriptor)
{
    int fd;
    PollOutcome outcome;
    if (!PyArg_Parse(descriptor, "i", &fd))
        return NULL;
    Py_BEGIN_ALLOW_THREADS
    outcome = poll_briefly((Poller *)op, fd);
    Py_END_ALLOW_THREADS
    return PyBool_FromLong(outcome == READABLE);
}

static PyMethodDef poller_methods[] = {
    {"wait_began", poller_wait_began, METH_O, PyDoc_STR("Records the start of a wait, and reports whether the reader should poll.")},
    {"poll_ended", poller_poll_ended, METH_O, PyDoc_STR("Records the end of a poll.")},
    {"wait_ended", poller_wait_ended, METH_O, PyDoc_STR("Records that input has come.")},
    {"poll", poller_poll, METH_O, PyDoc_STR("Begins a wait, and polls if the reader should. Returns True if it has found the socket readable.")},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot poller_slots[] = {
    {Py_tp_doc, (void *)PyDoc_STR("Decides when the reader of one socket polls, and polls.")},
    {Py_tp_methods, poller_methods},
    {0, NULL},
};
PyType_Spec poller_spec = {"mobula._fast.Poller", sizeof(Poller), 0, Py_TPFLAGS_DEFAULT, poller_slots};
