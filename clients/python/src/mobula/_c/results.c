/* The dispatch of results, and the read loop of the leader. The leader is the one waiting thread that reads the
 * socket. */
#include "fast.h"

/* Reads a varint of up to 64 bits from [*at, stop), and advances *at past it. Returns false if it is truncated or too
 * long. */
bool get_varint(const unsigned char *data, Py_ssize_t *at, Py_ssize_t stop, uint64_t *n)
{
    *n = 0;
    for (int shift = 0; shift < 64 && *at < stop; shift += 7) {
        uint64_t b = data[(*at)++];
        if (shift == 63 && b > 1)
            return false;
        *n |= (b & 127) << shift;
        if (b < 128)
            return true;
    }
    return false;
}

static uint32_t le32(const unsigned char *p)
{
    return (uint32_t)p[0] | (uint32_t)p[1] << 8 | (uint32_t)p[2] << 16 | (uint32_t)p[3] << 24;
}

static unsigned le16(const unsigned char *p)
{
    return (unsigned)p[0] | (unsigned)p[1] << 8;
}

/* Implements Waiter.tell without running Python code. An exception from a signal handler in such code could leave a
 * thread waiting forever. */
static int tell(PyObject *waiter)
{
    PyObject *need = PyObject_GetAttr(waiter, s_need), *parked = PyObject_GetAttr(waiter, s_parked), *lock = PyObject_GetAttr(waiter, s_lock);
    long left = need == NULL ? 0 : PyLong_AsLong(need) - 1;
    PyObject *less = PyErr_Occurred() ? NULL : PyLong_FromLong(left);
    int status = less == NULL ? -1 : PyObject_SetAttr(waiter, s_need, less);
    if (status == 0 && left <= 0 && parked == Py_True)
        status = PyObject_SetAttr(waiter, s_parked, Py_False) < 0 ? -1 : call(lock, s_release);
    Py_XDECREF(less);
    Py_XDECREF(lock);
    Py_XDECREF(parked);
    Py_XDECREF(need);
    return status;
}

/* Notifies every waiter that is parked on a key that one of its awaited items has arrived. */
static int tell_all(Core *self, PyObject *key)
{
    PyObject *waiters = PyDict_Size(self->parked) > 0 ? PyDict_GetItemWithError(self->parked, key) : NULL;
    if (waiters == NULL)
        return PyErr_Occurred() ? -1 : 0;
    Py_INCREF(waiters);
    int status = PyDict_DelItem(self->parked, key);
    for (Py_ssize_t i = 0; status == 0 && i < PyList_Size(waiters); i++)
        status = tell(PyList_GetItem(waiters, i));
    Py_DECREF(waiters);
    return status;
}

PyObject *core_tell(PyObject *op, PyObject *key)
{
    if (!is_initialized((Core *)op) || tell_all((Core *)op, key) < 0)
        return NULL;
    Py_RETURN_NONE;
}

/* Notifies the waiters of an object, and schedules its callbacks. */
static int announce(Core *self, PyObject *oid)
{
    if (tell_all(self, oid) < 0)
        return -1;
    int watched = PyDict_Size(self->callbacks) > 0 ? PyDict_Contains(self->callbacks, oid) : 0;
    if (watched > 0) {
        self->needs_after_dispatch = 1;
        PyObject *none = PyObject_CallMethodObjArgs((PyObject *)self, s__fire, oid, NULL);
        Py_XDECREF(none);
        watched = none == NULL ? -1 : 0;
    }
    return watched < 0 || PyErr_Occurred() ? -1 : 0;
}

/* Completes a pending call. It stores the result, unless all refs to the object have been released. */
static int settle(Core *self, PyObject *key, PyObject *oid, const unsigned char *data, Py_ssize_t size)
{
    int held = PyDict_Contains(self->values, oid);
    if (held > 0) {
        PyObject *value = PyBytes_FromStringAndSize((const char *)data, size);
        held = value == NULL ? -1 : PyDict_SetItem(self->values, oid, value);
        Py_XDECREF(value);
        if (held == 0)
            held = announce(self, oid);
    }
    return held < 0 ? -1 : PyDict_DelItem(self->pending, key);
}

/* Reports whether an encoded value starts with the format field of an error. */
static bool is_error(const unsigned char *data, uint64_t size)
{
    return size > 1 && data[0] == 8 && data[1] == FORMAT_ERROR;
}

/* Handles the Result in [at, stop) in the common case: it has only the fields sequence and value, in that order, and
 * the value is not an error. It then adds the value's size to *consumed and returns 1. Returns 0 in other cases, and -1
 * if it raises. */
static int plain_result(Core *self, const unsigned char *data, Py_ssize_t at, Py_ssize_t stop, long long *consumed)
{
    uint64_t sequence, length;
    if (at == stop || data[at++] != 8 || !get_varint(data, &at, stop, &sequence) || at == stop || data[at++] != 34 ||
        !get_varint(data, &at, stop, &length))
        return 0;
    PyObject *key = PyLong_FromUnsignedLongLong(sequence);
    PyObject *oid = key == NULL ? NULL : PyDict_GetItemWithError(self->pending, key);
    int status = PyErr_Occurred() ? -1 : 0;
    if (oid != NULL && PyBytes_CheckExact(oid)) {
        Py_INCREF(oid);
        if (length != (uint64_t)(stop - at)) {
            protocol_error("a result has something after its value", 0);
            status = -1;
        } else if (!is_error(data + at, length)) {
            *consumed += stop - at;
            status = settle(self, key, oid, data + at, stop - at) < 0 ? -1 : 1;
        }
        Py_DECREF(oid);
    }
    Py_XDECREF(key);
    return status;
}

/* Passes a frame to the handlers in Python. */
static int handle(Core *self, unsigned kind, const unsigned char *payload, Py_ssize_t size)
{
    self->needs_after_dispatch = 1;
    PyObject *none = NULL, *number = PyLong_FromLong((long)kind), *bytes = PyBytes_FromStringAndSize((const char *)payload, size);
    if (number != NULL && bytes != NULL)
        none = PyObject_CallMethodObjArgs((PyObject *)self, s__handle, number, bytes, NULL);
    Py_XDECREF(none);
    Py_XDECREF(bytes);
    Py_XDECREF(number);
    return none == NULL ? -1 : 0;
}

/* Handles the complete frames in data, starting at *at. It advances *at past each frame that it has handled. */
static int dispatch(Core *self, const unsigned char *data, Py_ssize_t end, Py_ssize_t *at, long long *consumed)
{
    while (end - *at >= HEADER_SIZE) {
        uint32_t size = le32(data + *at);
        unsigned kind = le16(data + *at + 4), zero = le16(data + *at + 6);
        Py_ssize_t start = *at + HEADER_SIZE;
        if (size > (uint64_t)(end - start)) {
            if (size <= FRAME_MAX)
                return 0;
            protocol_error("a frame of %lld bytes", size);
            return -1;
        }
        if (zero) {
            protocol_error("the reserved field of a header is not zero", 0);
            return -1;
        }
        int done = kind == KIND_RESULT ? plain_result(self, data, start, start + size, consumed) : 0;
        if (done < 0 || (done == 0 && handle(self, kind, data + start, size) < 0))
            return -1;
        *at = start + size;
    }
    return 0;
}

/* Counts the bytes of the results that dispatch has handled. It preserves any pending exception. */
static int consume(Core *self, long long consumed)
{
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    PyObject *n = PyLong_FromLongLong(consumed), *granted = n == NULL ? NULL : PyObject_CallMethodObjArgs((PyObject *)self, s__consume, n, NULL);
    if (granted != Py_False)
        self->needs_after_dispatch = 1;
    Py_XDECREF(granted);
    Py_XDECREF(n);
    if (type != NULL)
        PyErr_Restore(type, value, traceback);
    return type != NULL || granted == NULL ? -1 : 0;
}

/* Handles all complete frames that were received. The caller must be the leader and hold the lock. */
static int dispatch_all(Core *self)
{
    Pipe *pipe = pipe_of(self);
    PyObject *data = pipe->data;
    Py_ssize_t at = (Py_ssize_t)pipe->at, end = PyBytes_Size(data);
    long long consumed = 0;
    if (at < 0 || at > end) {
        PyErr_SetString(PyExc_ValueError, "there are not so many bytes");
        return -1;
    }
    Py_INCREF((PyObject *)pipe);
    Py_INCREF(data);
    int status = dispatch(self, (unsigned char *)PyBytes_AsString(data), end, &at, &consumed);
    pipe->at = at;
    if (status == 0)
        pipe->fresh = 0;
    Py_DECREF(data);
    Py_DECREF((PyObject *)pipe);
    return consumed == 0 ? status : consume(self, consumed);
}

PyObject *core_dispatch(PyObject *op, PyObject *Py_UNUSED(none))
{
    if (!is_initialized((Core *)op) || dispatch_all((Core *)op) < 0)
        return NULL;
    Py_RETURN_NONE;
}

/* If the pending exception is a ProtocolError, clears it and fails the session. Any other exception stays pending. */
static int fail(Core *self)
{
    PyObject *type, *value, *traceback, *none = NULL;
    PyErr_Fetch(&type, &value, &traceback);
    PyErr_NormalizeException(&type, &value, &traceback);
    PyObject *broken = protocol_error_class();
    bool ours = broken != NULL && PyErr_GivenExceptionMatches(type, broken);
    PyObject *text = ours ? PyObject_Str(value) : NULL;
    if (text != NULL)
        none = PyObject_CallMethodObjArgs((PyObject *)self, s__fail, text, NULL);
    if (text == NULL && broken != NULL && !ours) {
        PyErr_Restore(type, value, traceback);
        type = value = traceback = NULL;
    }
    Py_XDECREF(none);
    Py_XDECREF(text);
    Py_XDECREF(broken);
    Py_XDECREF(type);
    Py_XDECREF(value);
    Py_XDECREF(traceback);
    return none == NULL ? -1 : 0;
}

/* Performs one blocking read, and handles the input. Only the leader calls it. */
static int read_once(Core *self)
{
    int came = PyList_Size(pipe_of(self)->got) ? 2 : pipe_of(self)->fresh ? 1 : receive(pipe_of(self), receive_flags);
    if (came == 2) { /* Conn.receive must handle this input. */
        PyObject *none = PyObject_CallMethodObjArgs((PyObject *)self, s__read, Py_None, NULL);
        Py_XDECREF(none);
        return none == NULL ? -1 : 0;
    }
    if (came == 0)
        return call((PyObject *)self, s__on_silence);
    PyObject *lock = self->lock;
    Py_INCREF(lock);
    int status = came < 0 ? -1 : call(lock, s_acquire);
    if (status == 0)
        status = unlock(lock, dispatch_all(self));
    Py_DECREF(lock);
    if (status < 0)
        return fail(self);
    if (!self->needs_after_dispatch)
        return 0;
    self->needs_after_dispatch = 0;
    return call((PyObject *)self, s__after_dispatch);
}

/* Reports whether a thread must keep waiting. */
typedef bool (*Wants)(Core *self, PyObject *what);

static bool wants_value(Core *self, PyObject *oid)
{
    return PyDict_GetItemWithError(self->values, oid) == Py_None;
}

/* Reports whether an object is the pending result of a call, which the node sends without a request. */
static bool wants_result(Core *self, PyObject *oid)
{
    return PyDict_Size(self->pending) > 0 && wants_value(self, oid) && PyDict_Contains(self->asked, oid) == 0;
}

static bool wants_work(Core *self, PyObject *inbox)
{
    return self->ended == Py_None && PyObject_Size(inbox) == 0;
}

/* Makes this thread the leader if there is no leader and `wants` returns true. It stores the outcome in *leads. No
 * other thread uses the same token at the same time. */
static int try_become_leader(Core *self, PyObject *token, Wants wants, bool *leads)
{
    PyObject *lock = self->lock;
    Py_INCREF(lock);
    int status = call(lock, s_acquire);
    if (status == 0) {
        *leads = self->leader == Py_None && wants(self, token);
        if (*leads) {
            Py_INCREF(token);
            Py_DECREF(self->leader);
            self->leader = token;
        }
        status = unlock(lock, PyErr_Occurred() ? -1 : 0);
    }
    Py_DECREF(lock);
    return status;
}

/* Passes leadership to another waiter, and preserves any pending exception. It clears the leader before it calls Python
 * code, which an interrupt could abort. */
static int stop_leading(Core *self, int status)
{
    PyObject *type, *value, *traceback, *leader = self->leader;
    PyErr_Fetch(&type, &value, &traceback);
    Py_INCREF(Py_None);
    self->leader = Py_None;
    Py_DECREF(leader);
    int handed = call((PyObject *)self, s__pass_on);
    if (type != NULL)
        PyErr_Restore(type, value, traceback);
    return handed < 0 ? -1 : status;
}

/* If there is no leader and `first` returns true, becomes the leader and reads while `further` returns true. */
static PyObject *lead(Core *self, PyObject *token, Wants first, Wants further)
{
    bool leads = false;
    int status = try_become_leader(self, token, first, &leads);
    if (leads) {
        if (status == 0)
            status = flush(self);
        while (status == 0 && further(self, token))
            status = read_once(self);
        status = stop_leading(self, PyErr_Occurred() ? -1 : status);
    }
    if (status < 0)
        return NULL;
    Py_RETURN_NONE;
}

PyObject *core_lead_for(PyObject *op, PyObject *oid)
{
    ((Core *)op)->burst = 0;
    return is_initialized((Core *)op) ? lead((Core *)op, oid, wants_result, wants_value) : NULL;
}

PyObject *core_lead_for_work(PyObject *op, PyObject *Py_UNUSED(none))
{
    Core *self = (Core *)op;
    if (!is_initialized(self))
        return NULL;
    PyObject *inbox = self->inbox;
    Py_INCREF(inbox);
    PyObject *result = lead(self, inbox, wants_work, wants_work);
    Py_DECREF(inbox);
    return result;
}
