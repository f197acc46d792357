/* Shortcuts for the most common arguments and results, in the portable form of docs/internals/values.md.
 *
 * A scalar is exactly None, a bool, an int of 64 bits, a float, or a str or bytes of at most 255 bytes. The functions decline everything else,
 * including malformed input, and their callers then use mobula._values. No Python code runs here.
 */
#include "fast.h"

enum { SHORT_MAX = 255, SCALAR_MAX = SHORT_MAX + 2, ITEMS_MAX = 15, FORMAT_MSGPACK = 1, REF_ARG_MAX = 2 + 2 + 2 + OBJECT_ID };
enum { FIXARRAY = 0x90, FIXSTR = 0xa0, NIL = 0xc0, NO = 0xc2, YES = 0xc3, BIN8 = 0xc4, FLOAT64 = 0xcb, UINT8 = 0xcc, INT8 = 0xd0, STR8 = 0xd9 };

static unsigned char *put_number(unsigned char *p, int code, uint64_t bits, int size)
{
    *p++ = (unsigned char)code;
    while (size-- > 0)
        *p++ = (unsigned char)(bits >> 8 * size);
    return p;
}

static unsigned char *put_int(unsigned char *p, long long n)
{
    if (n >= -32 && n < 128)
        return put_number(p, (int)n, 0, 0);
    int order = 0; /* the number takes 1 << order bytes */
    while (order < 3 && (n > 0 ? n >= 1LL << (8 << order) : n < -(1LL << ((8 << order) - 1))))
        order++;
    return put_number(p, (n > 0 ? UINT8 : INT8) + order, (uint64_t)n, 1 << order);
}

static unsigned char *put_bytes(unsigned char *p, const void *data, Py_ssize_t size)
{
    memcpy(p, data, (size_t)size);
    return p + size;
}

static unsigned char *put_text(unsigned char *p, PyObject *text)
{
    if (PyUnicode_GetLength(text) > SHORT_MAX)
        return NULL;
    Py_ssize_t size;
    const char *data = PyUnicode_AsUTF8AndSize(text, &size);
    if (data == NULL)
        PyErr_Clear(); /* it has a lone surrogate */
    if (data == NULL || size > SHORT_MAX)
        return NULL;
    p = size < 32 ? put_number(p, FIXSTR | (int)size, 0, 0) : put_number(p, STR8, (uint64_t)size, 1);
    return put_bytes(p, data, size);
}

/* Writes at most SCALAR_MAX bytes and returns their end. Returns NULL, without raising, if the value is not a scalar. */
static unsigned char *put_scalar(unsigned char *p, PyObject *value)
{
    if (value == Py_None || PyBool_Check(value))
        return put_number(p, value == Py_None ? NIL : value == Py_True ? YES : NO, 0, 0);
    if (PyLong_CheckExact(value)) {
        int overflow;
        long long n = PyLong_AsLongLongAndOverflow(value, &overflow);
        return overflow ? NULL : put_int(p, n);
    }
    if (PyFloat_CheckExact(value)) {
        double number = PyFloat_AsDouble(value);
        uint64_t bits;
        memcpy(&bits, &number, sizeof bits);
        return put_number(p, FLOAT64, bits, 8);
    }
    if (PyUnicode_CheckExact(value))
        return put_text(p, value);
    if (PyBytes_CheckExact(value) && PyBytes_Size(value) <= SHORT_MAX)
        return put_bytes(put_number(p, BIN8, (uint64_t)PyBytes_Size(value), 1), PyBytes_AsString(value), PyBytes_Size(value));
    return NULL;
}

PyObject *encode_scalar(PyObject *Py_UNUSED(module), PyObject *value)
{
    unsigned char meta[SCALAR_MAX], *end = put_scalar(meta, value);
    if (end == NULL)
        Py_RETURN_NONE;
    return PyBytes_FromStringAndSize((char *)meta, end - meta);
}

/* Writes the ref_args field of a Submit for one ref. */
static unsigned char *put_ref_arg(unsigned char *p, Py_ssize_t position, PyObject *id)
{
    const unsigned char head[] = {0x2a, REF_ARG_MAX - 2, 0x08, (unsigned char)position, 0x12, OBJECT_ID};
    return put_bytes(put_bytes(p, head, sizeof head), PyBytes_AsString(id), OBJECT_ID);
}

PyObject *encode_arguments(PyObject *Py_UNUSED(module), PyObject *const *given, Py_ssize_t count)
{
    if (count != 2 || !PyTuple_Check(given[0])) {
        PyErr_SetString(PyExc_TypeError, "encode_arguments takes a tuple and the class of refs");
        return NULL;
    }
    PyObject *args = given[0];
    Py_ssize_t items = PyTuple_Size(args);
    if (items > ITEMS_MAX)
        Py_RETURN_NONE;
    unsigned char meta[1 + ITEMS_MAX * SCALAR_MAX], refs[ITEMS_MAX * REF_ARG_MAX];
    unsigned char *meta_end = put_number(meta, FIXARRAY | (int)items, 0, 0), *refs_end = refs;
    for (Py_ssize_t i = 0; i < items; i++) {
        PyObject *item = PyTuple_GetItem(args, i), *id = (PyObject *)Py_TYPE(item) == given[1] ? id_of_ref(item) : NULL;
        if (id != NULL)
            refs_end = put_ref_arg(refs_end, i, id);
        if ((meta_end = put_scalar(meta_end, id != NULL ? Py_None : item)) == NULL)
            Py_RETURN_NONE;
    }
    unsigned char value[3 + VARINT_MAX] = {0x08, FORMAT_MSGPACK, 0x12}, fields[1 + VARINT_MAX + sizeof value + sizeof meta + sizeof refs];
    Py_ssize_t meta_size = meta_end - meta, head_size = put_varint(value + 3, (uint64_t)meta_size) - value;
    fields[0] = 0x22;
    unsigned char *p = put_varint(fields + 1, (uint64_t)(head_size + meta_size));
    p = put_bytes(put_bytes(put_bytes(p, value, head_size), meta, meta_size), refs, refs_end - refs);
    return Py_BuildValue("(y#O)", fields, (Py_ssize_t)(p - fields), refs_end > refs ? Py_True : Py_False);
}

/* The bytes that are left to decode. */
typedef struct {
    const unsigned char *data;
    Py_ssize_t at, end;
} Input;

static bool get_number(Input *in, int size, uint64_t *bits)
{
    if (in->end - in->at < size)
        return false;
    for (*bits = 0; size > 0; size--)
        *bits = *bits << 8 | in->data[in->at++];
    return true;
}

static PyObject *get_short(Input *in, uint64_t size, bool text)
{
    if (size > (uint64_t)(in->end - in->at))
        return NULL;
    const char *data = (const char *)in->data + in->at;
    in->at += (Py_ssize_t)size;
    return text ? PyUnicode_DecodeUTF8(data, (Py_ssize_t)size, NULL) : PyBytes_FromStringAndSize(data, (Py_ssize_t)size);
}

/* Reads a scalar. Returns NULL if there is none, and may have raised then. */
static PyObject *get_scalar(Input *in)
{
    uint64_t code, bits;
    if (!get_number(in, 1, &code))
        return NULL;
    if (code < 0x80 || code >= 0xe0)
        return PyLong_FromLong((long)code - (code < 0x80 ? 0 : 256));
    if (code == NIL || code == NO || code == YES)
        return Py_NewRef(code == NIL ? Py_None : code == YES ? Py_True : Py_False);
    if ((code & 0xe0) == FIXSTR)
        return get_short(in, code & 31, true);
    if (code == STR8 || code == BIN8)
        return get_number(in, 1, &bits) ? get_short(in, bits, code == STR8) : NULL;
    int size = code == FLOAT64 ? 8 : 1 << (code & 3);
    if (code < FLOAT64 || code > INT8 + 3 || !get_number(in, size, &bits))
        return NULL;
    if (code == FLOAT64) {
        double number;
        memcpy(&number, &bits, sizeof number);
        return PyFloat_FromDouble(number);
    }
    uint64_t sign = 1ULL << (8 * size - 1);
    return code < INT8 ? PyLong_FromUnsignedLongLong(bits) : PyLong_FromLongLong((long long)((bits ^ sign) - sign));
}

/* Returns `decoded` if the whole input was consumed. Otherwise it clears any error and returns `declined`. */
static PyObject *whole_or(PyObject *decoded, Input *in, PyObject *declined)
{
    if (decoded != NULL && in->at == in->end)
        return decoded;
    Py_XDECREF(decoded);
    PyErr_Clear();
    return Py_NewRef(declined);
}

static Input input_of(PyObject *data)
{
    return PyBytes_Check(data) ? (Input){(const unsigned char *)PyBytes_AsString(data), 0, PyBytes_Size(data)} : (Input){NULL, 0, 0};
}

PyObject *decode_scalar(PyObject *Py_UNUSED(module), PyObject *meta)
{
    Input in = input_of(meta);
    return whole_or(get_scalar(&in), &in, Py_Ellipsis);
}

PyObject *decode_arguments(PyObject *Py_UNUSED(module), PyObject *encoded)
{
    Input in = input_of(encoded);
    uint64_t head, size, code;
    if (!get_number(&in, 3, &head) || head != (0x080012 | FORMAT_MSGPACK << 8) || !get_varint(in.data, &in.at, in.end, &size) ||
        size != (uint64_t)(in.end - in.at) || !get_number(&in, 1, &code) || (code & 0xf0) != FIXARRAY)
        Py_RETURN_NONE;
    PyObject *args = PyList_New((Py_ssize_t)(code & ITEMS_MAX));
    for (Py_ssize_t i = 0; args != NULL && i < PyList_Size(args); i++) {
        PyObject *item = get_scalar(&in);
        if (item == NULL || PyList_SetItem(args, i, item) < 0)
            Py_CLEAR(args);
    }
    return whole_or(args, &in, Py_None);
}
