/* Pipe, the base class of mobula._wire.conn.Conn, which writes and reads a connection's bytes. */
#include "fast.h"

#include <errno.h>
#include <poll.h>

#ifdef MSG_CMSG_CLOEXEC
const int receive_flags = MSG_CMSG_CLOEXEC;
#else
const int receive_flags = 0;
#endif
enum { FILES_MAX = 16 }; /* the most descriptors in one receive, as in mobula._wire.conn */

static PyMemberDef pipe_members[] = {
    PIPE_OBJECTS(MEMBER)
    {"at", T_LONGLONG, offsetof(Pipe, at), 0, NULL},
    {"out_bytes", T_LONGLONG, offsetof(Pipe, out_bytes), 0, NULL},
    {"_fd", T_INT, offsetof(Pipe, fd), 0, NULL},
    {"wait_ms", T_INT, offsetof(Pipe, wait_ms), 0, NULL},
    {"fresh", T_BOOL, offsetof(Pipe, fresh), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static int pipe_traverse(PyObject *op, visitproc visit, void *arg)
{
    Py_VISIT(Py_TYPE(op));
    PIPE_OBJECTS(VISIT)
    return 0;
}

static int pipe_clear(PyObject *op)
{
    PIPE_OBJECTS(CLEAR)
    return 0;
}

static void pipe_dealloc(PyObject *op)
{
    deferred_stop(((Pipe *)op)->deferred);
    dealloc(op, pipe_clear);
}

bool is_open(Pipe *pipe)
{
    if (is_list(pipe->out) && pipe->lock != NULL && pipe->write_lock != NULL && pipe->tail != NULL && is_list(pipe->sent) && is_list(pipe->files_out) &&
        is_list(pipe->got) && pipe->buffer != NULL && PyByteArray_Check(pipe->buffer) && pipe->data != NULL && PyBytes_Check(pipe->data))
        return true;
    PyErr_SetString(PyExc_RuntimeError, "the connection is not open");
    return false;
}

/* Reports whether a lock is free. If so, the caller need not acquire it until Python code runs again. Returns -1 if it
 * raises. */
static int is_free(PyObject *lock)
{
    PyObject *locked = PyObject_CallMethodObjArgs(lock, s_locked, NULL);
    int status = locked == NULL ? -1 : locked == Py_False;
    Py_XDECREF(locked);
    return status;
}

/* Concatenates frames into one bytes object. */
static PyObject *join(PyObject *frames)
{
    Py_ssize_t size = 0, count = PyList_Size(frames);
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *frame = PyList_GetItem(frames, i);
        if (!PyBytes_Check(frame)) {
            PyErr_SetString(PyExc_TypeError, "frames are bytes");
            return NULL;
        }
        size += PyBytes_Size(frame);
    }
    if (count == 1)
        return Py_NewRef(PyList_GetItem(frames, 0));
    PyObject *joined = PyBytes_FromStringAndSize(NULL, size);
    char *to = joined == NULL ? NULL : PyBytes_AsString(joined);
    for (Py_ssize_t i = 0; to != NULL && i < count; i++) {
        PyObject *frame = PyList_GetItem(frames, i);
        memcpy(to, PyBytes_AsString(frame), (size_t)PyBytes_Size(frame));
        to += PyBytes_Size(frame);
    }
    return joined;
}

/* Reports whether the pending output may be taken: no thread is writing or appending, and no descriptors must be sent.
 * Returns -1 if it raises. */
static int may_take_output(Pipe *pipe)
{
    if (!is_open(pipe))
        return -1;
    if (pipe->tail != Py_None || PyList_Size(pipe->sent) || PyList_Size(pipe->files_out))
        return 0;
    int status = is_free(pipe->write_lock);
    return status > 0 ? is_free(pipe->lock) : status;
}

static int clear_output(Pipe *pipe)
{
    pipe->out_bytes = 0;
    return PyList_SetSlice(pipe->out, 0, PyList_Size(pipe->out), NULL);
}

/* Takes the deferred bytes back, and returns them followed by `later`. It steals that reference, which may be NULL after an error. */
static PyObject *prepend_deferred(Pipe *pipe, PyObject *later)
{
    if (later == NULL || pipe->deferred == NULL)
        return later;
    PyObject *all = deferred_take(pipe->deferred, later);
    Py_DECREF(later);
    return all;
}

int send_later(Pipe *pipe, int64_t due)
{
    int status = may_take_output(pipe);
    if (status <= 0 || PyList_Size(pipe->out) == 0)
        return status;
    if (pipe->out_bytes > OUT_MAX || pipe->fd < 0 || (pipe->deferred == NULL && (pipe->deferred = deferred_start(pipe->fd)) == NULL))
        return 0;
    PyObject *data = join(pipe->out);
    if (data == NULL)
        return -1;
    bool added = deferred_add(pipe->deferred, PyBytes_AsString(data), (size_t)PyBytes_Size(data), due);
    Py_DECREF(data);
    return added && clear_output(pipe) < 0 ? -1 : added;
}

static PyObject *pipe_take_deferred(PyObject *op, PyObject *Py_UNUSED(none))
{
    Pipe *pipe = (Pipe *)op;
    PyObject *data = is_open(pipe) ? prepend_deferred(pipe, PyBytes_FromString("")) : NULL;
    if (data == NULL)
        return NULL;
    if (PyBytes_Size(data) > 0) {
        Py_DECREF(pipe->tail);
        pipe->tail = Py_NewRef(data);
    }
    Py_DECREF(data);
    Py_RETURN_NONE;
}

static PyObject *pipe_stop_deferring(PyObject *op, PyObject *Py_UNUSED(none))
{
    Pipe *pipe = (Pipe *)op;
    deferred_stop(pipe->deferred);
    pipe->deferred = NULL;
    Py_RETURN_NONE;
}

int send_now(Pipe *pipe)
{
    int status = may_take_output(pipe);
    if (status <= 0)
        return status;
    PyObject *data = prepend_deferred(pipe, join(pipe->out)), *number;
    if (data == NULL || clear_output(pipe) < 0) {
        Py_XDECREF(data);
        return -1;
    }
    ssize_t sent = PyBytes_Size(data) == 0 ? 0 : send(pipe->fd, PyBytes_AsString(data), (size_t)PyBytes_Size(data), SEND_FLAGS);
    if (sent == PyBytes_Size(data)) {
        Py_DECREF(data);
        return 1;
    }
    Py_DECREF(pipe->tail);
    pipe->tail = data;
    number = sent > 0 ? PyLong_FromSsize_t(sent) : NULL;
    if (number != NULL && PyList_Append(pipe->sent, number) < 0)
        PyErr_Clear(); /* out of memory: the peer will get the bytes twice, and close the session */
    Py_XDECREF(number);
    return 0;
}

static PyObject *pipe_send_now(PyObject *op, PyObject *Py_UNUSED(none))
{
    int status = send_now((Pipe *)op);
    return status < 0 ? NULL : PyBool_FromLong(status);
}

/* Appends the result of a read to `got`, for Conn.receive. The read has received descriptors or the end of the
 * stream. */
static int note(Pipe *pipe, ssize_t count, struct msghdr *message)
{
    PyObject *ancillary = PyList_New(0), *entry = NULL;
    for (struct cmsghdr *c = CMSG_FIRSTHDR(message); ancillary != NULL && c != NULL; c = CMSG_NXTHDR(message, c)) {
        PyObject *item = Py_BuildValue("(iiy#)", c->cmsg_level, c->cmsg_type, CMSG_DATA(c), (Py_ssize_t)(c->cmsg_len - CMSG_LEN(0)));
        if (item == NULL || PyList_Append(ancillary, item) < 0)
            Py_CLEAR(ancillary);
        Py_XDECREF(item);
    }
    if (ancillary != NULL)
        entry = Py_BuildValue("(nNiO)", (Py_ssize_t)count, ancillary, message->msg_flags, Py_None);
    int status = entry == NULL ? -1 : PyList_Append(pipe->got, entry);
    Py_XDECREF(entry);
    return status;
}

/* Replaces `data` with its unhandled bytes, followed by the first `count` bytes of `buffer`. */
static int take(Pipe *pipe, ssize_t count)
{
    Py_ssize_t rest = PyBytes_Size(pipe->data) - (Py_ssize_t)pipe->at;
    if (pipe->at < 0 || rest < 0) {
        PyErr_SetString(PyExc_ValueError, "there are not so many bytes");
        return -1;
    }
    PyObject *data = PyBytes_FromStringAndSize(NULL, rest + count), *old = pipe->data;
    if (data == NULL)
        return -1;
    memcpy(PyBytes_AsString(data), PyBytes_AsString(old) + pipe->at, (size_t)rest);
    memcpy(PyBytes_AsString(data) + rest, PyByteArray_AsString(pipe->buffer), (size_t)count);
    pipe->data = data;
    pipe->at = 0;
    pipe->fresh = 1;
    Py_DECREF(old);
    return 0;
}

/* Works like recvmsg, but waits in poll. Linux also wakes a thread that waits in recvmsg when its peer reads, which
 * would double the wake-ups of a call. */
static ssize_t await_message(int fd, int wait_ms, struct msghdr *message, int flags)
{
    struct pollfd input = {.fd = fd, .events = POLLIN};
    int ready = flags & MSG_DONTWAIT || fd < 0 ? 1 : poll(&input, 1, wait_ms);
    if (ready == 0)
        errno = EAGAIN;
    return ready > 0 ? recvmsg(fd, message, flags) : -1;
}

/* Works like await_message, but polls first. After a poll without input it fails with EINTR, because a signal may have
 * arrived meanwhile. */
static ssize_t poll_for_message(Poller *poller, int fd, int wait_ms, struct msghdr *message, int flags)
{
    PollOutcome outcome = poll_briefly(poller, fd);
    if (outcome == STILL_EMPTY) {
        errno = EINTR;
        return -1;
    }
    return outcome == READABLE ? recvmsg(fd, message, flags) : await_message(fd, wait_ms, message, flags);
}

/* Implements receive. The poller may be NULL. */
static int receive_with(Poller *poller, Pipe *pipe, int flags)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(FILES_MAX * sizeof(int))];
    ssize_t count;
    bool interrupted = false;
    struct iovec part;
    struct msghdr message;
    if (!is_open(pipe))
        return -1;
    do {
        part = (struct iovec){PyByteArray_AsString(pipe->buffer), (size_t)PyByteArray_Size(pipe->buffer)};
        message = (struct msghdr){.msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
        Py_BEGIN_ALLOW_THREADS
        if (poller != NULL && !interrupted)
            count = poll_for_message(poller, pipe->fd, pipe->wait_ms, &message, flags);
        else
            count = await_message(pipe->fd, pipe->wait_ms, &message, flags);
        Py_END_ALLOW_THREADS
        interrupted = count < 0 && errno == EINTR; /* a signal's handler may change errno */
        if (interrupted && PyErr_CheckSignals() < 0)
            return -1;
    } while (interrupted);
    if (poller != NULL && count > 0)
        wait_ended(poller, monotonic_ns()); /* the wait includes the time for the interpreter lock, because polling does not shorten that */
    if (count > 0 && message.msg_controllen == 0 && !(message.msg_flags & MSG_CTRUNC))
        return take(pipe, count) < 0 ? -1 : 1;
    if (count >= 0)
        return note(pipe, count, &message) < 0 ? -1 : 2;
    if (errno == EAGAIN || errno == EWOULDBLOCK)
        return 0;
    protocol_error(strerror(errno), 0); /* An OSError could be confused with one that a signal handler raises above. */
    return -1;
}

int receive(Pipe *pipe, int flags)
{
    bool polls = !(flags & MSG_DONTWAIT) && pipe->poller != NULL && Py_TYPE(pipe->poller) == poller_type;
    PyObject *poller = polls ? Py_NewRef(pipe->poller) : NULL;
    int status = receive_with((Poller *)poller, pipe, flags);
    Py_XDECREF(poller);
    return status;
}

static PyObject *pipe_receive_now(PyObject *op, PyObject *flags)
{
    long number = PyLong_AsLong(flags);
    int status = number == -1 && PyErr_Occurred() ? -1 : receive((Pipe *)op, (int)number);
    if (status == 2)
        Py_RETURN_NONE;
    return status < 0 ? NULL : PyBool_FromLong(status);
}

static PyMethodDef pipe_methods[] = {
    {"_send_now", pipe_send_now, METH_NOARGS, PyDoc_STR("Writes the pending output without blocking. Returns False if flush must finish.")},
    {"_take_deferred", pipe_take_deferred, METH_NOARGS, PyDoc_STR("Moves the deferred output to _tail. Needs _write_lock.")},
    {"_stop_deferring", pipe_stop_deferring, METH_NOARGS, PyDoc_STR("Discards the deferred output, and stops the thread that writes it.")},
    {"_receive_now", pipe_receive_now, METH_O, PyDoc_STR("Reads once. Returns whether bytes arrived, or None if the result is in _got.")},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot pipe_slots[] = {
    {Py_tp_doc, (void *)PyDoc_STR("The input and output buffers of a connection.")},
    {Py_tp_members, pipe_members},
    {Py_tp_methods, pipe_methods},
    {Py_tp_traverse, (void *)pipe_traverse},
    {Py_tp_clear, (void *)pipe_clear},
    {Py_tp_dealloc, (void *)pipe_dealloc},
    {0, NULL},
};
PyType_Spec pipe_spec = {"mobula._fast.Pipe", sizeof(Pipe), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC, pipe_slots};
