/* Calls and holds of a session: the base of mobula._session.objects.Objects. */
#include "fast.h"

/* mobula._wire.pure explains these constants. */
enum { BURST_FREE = 2, BURST_EVERY = 32, RELEASES = 64 };
static const double BURST_SECONDS = 300e-6, DEFER_SECONDS = 0.001, DEFER_QUEUED_SECONDS = 0.004;

unsigned char *put_varint(unsigned char *p, uint64_t n)
{
    while (n > 127) {
        *p++ = (unsigned char)(n | 128);
        n >>= 7;
    }
    *p++ = (unsigned char)n;
    return p;
}

static void put_u64(unsigned char *to, uint64_t n)
{
    for (int i = 7; i >= 0; i--, n >>= 8)
        to[i] = (unsigned char)n;
}

static PyMemberDef core_members[] = {
    CORE_OBJECTS(MEMBER)
    {"_sequence", T_LONGLONG, offsetof(Core, sequence), 0, NULL},
    {"_used_bytes", T_LONGLONG, offsetof(Core, used_bytes), 0, NULL},
    {"_used_count", T_LONGLONG, offsetof(Core, used_count), 0, NULL},
    {"_credit_bytes", T_LONGLONG, offsetof(Core, credit_bytes), 0, NULL},
    {"_credit_count", T_LONGLONG, offsetof(Core, credit_count), 0, NULL},
    {"_burst", T_LONGLONG, offsetof(Core, burst), 0, NULL},
    {"_last", T_DOUBLE, offsetof(Core, last), 0, NULL},
    {"_armed", T_BOOL, offsetof(Core, armed), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static int core_traverse(PyObject *op, visitproc visit, void *arg)
{
    Py_VISIT(Py_TYPE(op));
    CORE_OBJECTS(VISIT)
    return 0;
}

static int core_clear(PyObject *op)
{
    CORE_OBJECTS(CLEAR)
    return 0;
}

static void core_dealloc(PyObject *op)
{
    dealloc(op, core_clear);
}

bool is_initialized(Core *self)
{
    if (self->root != NULL && PyBytes_Check(self->root) && PyBytes_Size(self->root) == TASK_ID - 8 && self->lock != NULL && self->conn != NULL &&
        PyObject_TypeCheck(self->conn, pipe_type) && self->ended != NULL && is_dict(self->values) && is_dict(self->asked) && is_dict(self->extra) &&
        is_dict(self->pending) && is_dict(self->parked) && is_dict(self->callbacks) && self->leader != NULL && self->inbox != NULL && is_list(self->released) &&
        self->dropped != NULL && self->unpinned != NULL && is_dict(self->unseen))
        return is_open((Pipe *)self->conn);
    PyErr_SetString(PyExc_RuntimeError, "the session is not open");
    return false;
}

static void next_id(Core *self, unsigned char *id)
{
    memcpy(id, PyBytes_AsString(self->root), TASK_ID - 8);
    put_u64(id + TASK_ID - 8, (uint64_t)++self->ids);
}

static PyObject *core_new_id(PyObject *op, PyObject *Py_UNUSED(none))
{
    unsigned char id[TASK_ID];
    if (!is_initialized((Core *)op))
        return NULL;
    next_id((Core *)op, id);
    return PyBytes_FromStringAndSize((char *)id, TASK_ID);
}

/* Appends a complete frame to the pending output. Needs the lock. */
static int append_frame(Core *self, PyObject *data)
{
    pipe_of(self)->out_bytes += PyBytes_Size(data);
    return PyList_Append(pipe_of(self)->out, data);
}

unsigned char *put_header(unsigned char *p, Py_ssize_t size, int kind)
{
    for (int i = 0; i < 4; i++)
        *p++ = (unsigned char)(size >> 8 * i);
    *p++ = (unsigned char)kind;
    memset(p, 0, 3);
    return p + 3;
}

/* Records a pending call and appends its Submit frame. This is the part of submit_plain that needs the lock. */
static int enter_call(Core *self, PyObject *oid, PyObject *fields)
{
    unsigned char number[VARINT_MAX];
    Py_ssize_t length = PyBytes_Size(fields), digits = put_varint(number, (uint64_t)self->sequence + 1) - number, size = length + digits + TASK_ID + 3;
    if (self->used_bytes + size > self->credit_bytes || self->used_count >= self->credit_count || self->ended != Py_None) {
        PyObject *none = PyObject_CallMethod((PyObject *)self, "_await_credit", "n", size + VARINT_MAX - 1);
        Py_XDECREF(none);
        if (none == NULL)
            return -1;
        /* Other threads may have submitted calls meanwhile. */
        digits = put_varint(number, (uint64_t)self->sequence + 1) - number;
        size = length + digits + TASK_ID + 3;
    }
    PyObject *data = PyBytes_FromStringAndSize(NULL, HEADER_SIZE + size), *key = PyLong_FromLongLong(self->sequence + 1);
    int status = -1;
    if (data == NULL || key == NULL)
        goto end;
    unsigned char *p = put_header((unsigned char *)PyBytes_AsString(data), size, KIND_SUBMIT);
    *p++ = 8;
    memcpy(p, number, (size_t)digits);
    memcpy(p += digits, "\x12\x10", 2);
    memcpy(p += 2, PyBytes_AsString(oid), TASK_ID);
    memcpy(p += TASK_ID, PyBytes_AsString(fields), (size_t)length);
    if (PyDict_SetItem(self->values, oid, Py_None) < 0 || PyDict_SetItem(self->pending, key, oid) < 0)
        goto end;
    self->sequence++;
    self->used_bytes += size;
    self->used_count++;
    status = append_frame(self, data);
    if (status == 0 && PyList_Size(self->released) >= RELEASES)
        status = call((PyObject *)self, s__append_releases);
end:
    Py_XDECREF(data);
    Py_XDECREF(key);
    return status;
}

/* Removes the released ids from `values`, and returns the ids that it has removed. Needs the lock. */
static PyObject *drop_released(Core *self)
{
    PyObject *gone = PyList_New(0);
    Py_ssize_t count = PyList_Size(self->released);
    for (Py_ssize_t i = 0; gone != NULL && i < count; i++) {
        PyObject *oid = PyList_GetItem(self->released, i);
        int held = PyDict_Contains(self->values, oid);
        if (held < 0 || (held > 0 && (PyList_Append(gone, oid) < 0 || PyDict_DelItem(self->values, oid) < 0)))
            Py_CLEAR(gone);
    }
    if (gone != NULL && PyList_SetSlice(self->released, 0, count, NULL) < 0)
        Py_CLEAR(gone);
    return gone;
}

/* Appends the frame that releases one object. Needs the lock. */
static int append_release(Core *self, PyObject *oid)
{
    PyObject *data = PyBytes_FromStringAndSize(NULL, HEADER_SIZE + 2 + OBJECT_ID);
    if (data == NULL)
        return -1;
    unsigned char *p = put_header((unsigned char *)PyBytes_AsString(data), 2 + OBJECT_ID, KIND_RELEASE);
    memcpy(p, "\x0a\x14", 2);
    memcpy(p + 2, PyBytes_AsString(oid), OBJECT_ID);
    int status = append_frame(self, data);
    Py_DECREF(data);
    return status;
}

/* Reports released refs to the node. C handles a single ref, which is usual when a program makes one call at a time.
 * Python handles all other cases. Needs the lock. */
static int append_releases(Core *self)
{
    if (self->ended != Py_None || PyDict_Size(self->extra) || PyList_Size(self->released) != 1 || PyObject_Size(self->dropped) ||
        PyObject_Size(self->unpinned) || PyDict_Size(self->unseen))
        return call((PyObject *)self, s__append_releases);
    PyObject *gone = drop_released(self);
    if (gone == NULL)
        return -1;
    PyObject *oid = PyList_Size(gone) == 1 ? PyList_GetItem(gone, 0) : NULL;
    int status = oid != NULL && PyBytes_Check(oid) && PyBytes_Size(oid) == OBJECT_ID ? append_release(self, oid) : 0;
    Py_DECREF(gone);
    return status;
}

/* Writes the pending output, and may block. After an interrupt, the flusher writes the rest, which may include frames that were deferred. */
static int write_all(Core *self)
{
    if (call((PyObject *)self, s__flush) == 0)
        return 0;
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    arm(self);
    PyErr_Restore(type, value, traceback);
    return -1;
}

int flush(Core *self)
{
    Py_ssize_t more = PyList_Size(self->released) + PyObject_Size(self->dropped) + PyObject_Size(self->unpinned);
    if (more > 0) {
        PyObject *lock = self->lock;
        Py_INCREF(lock);
        int status = call(lock, s_acquire);
        if (status == 0)
            status = unlock(lock, append_releases(self));
        Py_DECREF(lock);
        if (status < 0)
            return -1;
    }
    int sent = PyErr_Occurred() ? -1 : send_now(pipe_of(self));
    return sent == 0 ? write_all(self) : sent < 0 ? -1 : 0;
}

static PyObject *core_flush(PyObject *op, PyObject *Py_UNUSED(none))
{
    if (!is_initialized((Core *)op) || flush((Core *)op) < 0)
        return NULL;
    Py_RETURN_NONE;
}

/* Ensures that the pending output is written by the time `due`, in seconds on the monotonic clock. */
static int flush_by(Core *self, double due)
{
    int deferred = send_later(pipe_of(self), (int64_t)(due * 1e9));
    return deferred == 0 ? write_all(self) : deferred < 0 ? -1 : 0;
}

static PyObject *core_flush_within(PyObject *op, PyObject *argument)
{
    double seconds = PyFloat_AsDouble(argument);
    if (PyErr_Occurred() || !is_initialized((Core *)op) || flush_by((Core *)op, (double)monotonic_ns() * 1e-9 + seconds) < 0)
        return NULL;
    Py_RETURN_NONE;
}

/* Writes the pending output. During a burst of frames, it defers most writes so that they are batched. */
static int kick(Core *self)
{
    double now = (double)monotonic_ns() * 1e-9;
    self->burst = now - self->last > BURST_SECONDS ? 1 : self->burst + 1;
    self->last = now;
    if (self->burst <= BURST_FREE)
        return flush(self);
    if (self->burst % BURST_EVERY == 0 || pipe_of(self)->out_bytes > OUT_MAX)
        return write_all(self);
    return flush_by(self, now + (PyObject_Size(self->inbox) > 0 ? DEFER_QUEUED_SECONDS : DEFER_SECONDS));
}

static PyObject *core_kick(PyObject *op, PyObject *Py_UNUSED(none))
{
    if (!is_initialized((Core *)op) || kick((Core *)op) < 0)
        return NULL;
    Py_RETURN_NONE;
}

/* Releases the result of an interrupted call. The caller gets no ref, but the call may already have been sent. It
 * preserves the pending exception. */
static void drop(Core *self, PyObject **oid)
{
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    if (PyDict_Contains(self->values, *oid) != 0 && PyList_Append(self->released, *oid) < 0)
        PyErr_Clear(); /* out of memory: the node drops the hold when this process exits */
    Py_CLEAR(*oid);
    PyErr_Restore(type, value, traceback);
}

static PyObject *core_submit_plain(PyObject *op, PyObject *fields)
{
    Core *self = (Core *)op;
    unsigned char id[OBJECT_ID] = {0};
    if (!is_initialized(self))
        return NULL;
    if (!PyBytes_Check(fields) || PyBytes_Size(fields) > FRAME_MAX / 2) {
        PyErr_SetString(PyExc_ValueError, "the fields of a call are bytes, and fit a frame");
        return NULL;
    }
    next_id(self, id);
    PyObject *oid = PyBytes_FromStringAndSize((char *)id, OBJECT_ID), *lock = self->lock;
    if (oid == NULL)
        return NULL;
    Py_INCREF(lock);
    int status = call(lock, s_acquire);
    if (status == 0)
        status = unlock(lock, enter_call(self, oid, fields));
    Py_DECREF(lock);
    if (status < 0 || kick(self) < 0)
        drop(self, &oid);
    return oid;
}

/* Adds new ids to `values`, and returns 1. If an id is already present or is listed twice, it changes nothing and
 * returns 0. Returns -1 if it raises. */
static int enter_all(PyObject *values, PyObject *ids, PyObject *state)
{
    Py_ssize_t count = PyList_Size(ids), i;
    int known = 0;
    for (i = 0; known == 0 && i < count; i++) {
        PyObject *id = PyList_GetItem(ids, i);
        known = PyDict_Contains(values, id);
        if (known == 0 && PyDict_SetItem(values, id, state) < 0)
            known = -1;
    }
    if (known <= 0)
        return known < 0 ? -1 : 1;
    for (i -= 2; i >= 0; i--)
        if (PyDict_DelItem(values, PyList_GetItem(ids, i)) < 0)
            return -1;
    return 0;
}

static PyObject *core_hold_new(PyObject *op, PyObject *args)
{
    Core *self = (Core *)op;
    PyObject *ids, *state, *frames;
    if (!is_initialized(self) || !PyArg_ParseTuple(args, "O!OO!:_hold_new", &PyList_Type, &ids, &state, &PyList_Type, &frames))
        return NULL;
    int entered = enter_all(self->values, ids, state);
    for (Py_ssize_t i = 0; entered > 0 && i < PyList_Size(frames); i++)
        if (append_frame(self, PyList_GetItem(frames, i)) < 0)
            entered = -1;
    return entered < 0 ? NULL : PyBool_FromLong(entered);
}

static PyObject *core_drop_released(PyObject *op, PyObject *Py_UNUSED(none))
{
    return is_initialized((Core *)op) ? drop_released((Core *)op) : NULL;
}

static PyMethodDef core_methods[] = {
    {"new_id", core_new_id, METH_NOARGS, PyDoc_STR("Returns a fresh task id of 16 bytes.")},
    {"submit_plain", core_submit_plain, METH_O, PyDoc_STR("Submits an ordinary call with one result, and returns the result's object id.")},
    {"flush", core_flush, METH_NOARGS, PyDoc_STR("Writes the pending output and the pending releases.")},
    {"flush_within", core_flush_within, METH_O, PyDoc_STR("Ensures that the pending output is written within the given seconds.")},
    {"_lead_for", core_lead_for, METH_O, PyDoc_STR("Reads until a call's result arrives, unless another thread is reading.")},
    {"_lead_for_work", core_lead_for_work, METH_NOARGS, PyDoc_STR("Reads until a task arrives, unless another thread is reading.")},
    {"_kick", core_kick, METH_NOARGS, PyDoc_STR("Writes the pending output, or defers the write during a burst.")},
    {"_dispatch", core_dispatch, METH_NOARGS, PyDoc_STR("Handles all complete frames. The caller must be the leader and hold the lock.")},
    {"_tell", core_tell, METH_O, PyDoc_STR("Notifies every waiter that is parked on a key. Needs the lock.")},
    {"_hold_new", core_hold_new, METH_VARARGS, PyDoc_STR("Adds ids and appends frames, or returns False if an id is not new. Needs the lock.")},
    {"_drop_released", core_drop_released, METH_NOARGS, PyDoc_STR("Removes the released ids from _values and returns them. Needs the lock.")},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot core_slots[] = {
    {Py_tp_doc, (void *)PyDoc_STR("The state of a session that its inner loops use.")},
    {Py_tp_members, core_members},
    {Py_tp_methods, core_methods},
    {Py_tp_traverse, (void *)core_traverse},
    {Py_tp_clear, (void *)core_clear},
    {Py_tp_dealloc, (void *)core_dealloc},
    {0, NULL},
};
PyType_Spec core_spec = {"mobula._fast.Core", sizeof(Core), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC, core_slots};
