/* Decodes Avro's binary encoding by following a program that avro_decoder.py derives from the schema.
 *
 * A program is a tuple (kind, argument). It accepts only well-formed data. For anything else it raises ValueError, and the caller decodes
 * the payload again with fastavro, which is the Python equivalent and the only source of error messages.
 */

#include <Python.h>
#include <stdint.h>

/* The order is that of KINDS in avro_decoder.py. */
enum { NONE, BOOLEAN, INTEGER, FLOAT, DOUBLE, BYTES, STRING, FIXED, ENUM, ARRAY, MAP, UNION, RECORD, REFERENCE, LOGICAL };

#define DEPTH_MAX 200

typedef struct {
    const char *next;
    const char *end;
} Input;

static PyObject *read_value(Input *input, PyObject *program, int depth);

static PyObject *decline(void) {
    PyErr_SetString(PyExc_ValueError, "the payload needs the general decoder");
    return NULL;
}

static int is_tuple_of(PyObject *object, Py_ssize_t size) {
    return PyTuple_CheckExact(object) && PyTuple_GET_SIZE(object) == size;
}

/* Returns 0 if the number is incomplete or exceeds 64 bits. */
static int read_long(Input *input, int64_t *number) {
    uint64_t zigzag = 0;
    for (int shift = 0; shift < 64 && input->next < input->end; shift += 7) {
        uint8_t byte = (uint8_t)*input->next++;
        zigzag |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) {
            *number = (int64_t)(zigzag >> 1) ^ -(int64_t)(zigzag & 1);
            return shift < 63 || byte <= 1;
        }
    }
    return 0;
}

/* Reads a length or a count. Neither may exceed the remaining bytes. */
static int read_size(Input *input, int64_t *size) {
    return read_long(input, size) && *size >= 0 && *size <= input->end - input->next;
}

/* Returns the next `size` bytes, or NULL if there are fewer. */
static const char *take(Input *input, int64_t size) {
    const char *start = input->next;
    if (size < 0 || size > input->end - start) return NULL;
    input->next += size;
    return start;
}

static PyObject *read_string(Input *input) {
    int64_t size;
    if (!read_size(input, &size)) return decline();
    return PyUnicode_DecodeUTF8(take(input, size), size, NULL);
}

/* Reads an index, and returns a borrowed reference to that item. */
static PyObject *read_choice(Input *input, PyObject *choices) {
    int64_t index;
    if (!PyTuple_CheckExact(choices) || !read_long(input, &index) || index < 0 || index >= PyTuple_GET_SIZE(choices)) return decline();
    return PyTuple_GET_ITEM(choices, index);
}

/* Reads a value into a dict under `key`, or onto a list if `key` is NULL. Returns -1 on failure. */
static int read_into(Input *input, PyObject *program, int depth, PyObject *container, PyObject *key) {
    PyObject *value = read_value(input, program, depth);
    if (value == NULL) return -1;
    int status = key == NULL ? PyList_Append(container, value) : PyDict_SetItem(container, key, value);
    Py_DECREF(value);
    return status;
}

/* Reads an array or a map. A block with a negative count, which few writers produce, is declined. */
static PyObject *read_blocks(Input *input, PyObject *program, int depth, int has_keys) {
    PyObject *container = has_keys ? PyDict_New() : PyList_New(0);
    if (container == NULL) return NULL;
    int64_t count;
    while (read_size(input, &count)) {
        if (count == 0) return container;
        for (; count > 0; count--) {
            PyObject *key = has_keys ? read_string(input) : NULL;
            if (has_keys && key == NULL) goto failed;
            int status = read_into(input, program, depth, container, key);
            Py_XDECREF(key);
            if (status < 0) goto failed;
        }
    }
    decline();
failed:
    Py_DECREF(container);
    return NULL;
}

/* `record` is (template, fields). Copying a template that has every key saves growing each dict. */
static PyObject *read_record(Input *input, PyObject *record, int depth) {
    if (!is_tuple_of(record, 2) || !PyTuple_CheckExact(PyTuple_GET_ITEM(record, 1))) return decline();
    PyObject *fields = PyTuple_GET_ITEM(record, 1);
    PyObject *result = PyDict_Copy(PyTuple_GET_ITEM(record, 0));
    for (Py_ssize_t index = 0; result != NULL && index < PyTuple_GET_SIZE(fields); index++) {
        PyObject *field = PyTuple_GET_ITEM(fields, index);
        if (!is_tuple_of(field, 2)) {
            Py_DECREF(result);
            return decline();
        }
        if (read_into(input, PyTuple_GET_ITEM(field, 1), depth, result, PyTuple_GET_ITEM(field, 0)) < 0) Py_CLEAR(result);
    }
    return result;
}

/* `cell` is a list with the program of a named type, which may contain this reference. */
static PyObject *read_reference(Input *input, PyObject *cell, int depth) {
    PyObject *program = PySequence_GetItem(cell, 0);
    if (program == NULL) return NULL;
    PyObject *value = read_value(input, program, depth);
    Py_DECREF(program);
    return value;
}

/* `logical` is (program, conversion). */
static PyObject *read_logical(Input *input, PyObject *logical, int depth) {
    if (!is_tuple_of(logical, 2)) return decline();
    PyObject *stored = read_value(input, PyTuple_GET_ITEM(logical, 0), depth);
    if (stored == NULL) return NULL;
    PyObject *value = PyObject_CallOneArg(PyTuple_GET_ITEM(logical, 1), stored);
    Py_DECREF(stored);
    return value;
}

static PyObject *read_value(Input *input, PyObject *program, int depth) {
    if (++depth > DEPTH_MAX || !is_tuple_of(program, 2)) return decline();
    PyObject *argument = PyTuple_GET_ITEM(program, 1);
    PyObject *branch;
    const char *data;
    int64_t number;
    switch (PyLong_AsLong(PyTuple_GET_ITEM(program, 0))) {
    case NONE:
        Py_RETURN_NONE;
    case BOOLEAN:
        data = take(input, 1);
        return data ? PyBool_FromLong(*data) : decline();
    case INTEGER:
        return read_long(input, &number) ? PyLong_FromLongLong(number) : decline();
    case FLOAT:
        data = take(input, 4);
        return data ? PyFloat_FromDouble(PyFloat_Unpack4(data, 1)) : decline();
    case DOUBLE:
        data = take(input, 8);
        return data ? PyFloat_FromDouble(PyFloat_Unpack8(data, 1)) : decline();
    case BYTES:
        if (!read_size(input, &number)) return decline();
        return PyBytes_FromStringAndSize(take(input, number), number);
    case STRING:
        return read_string(input);
    case FIXED:
        number = PyLong_AsLongLong(argument);
        data = take(input, number);
        return data ? PyBytes_FromStringAndSize(data, number) : decline();
    case ENUM:
        return Py_XNewRef(read_choice(input, argument));
    case ARRAY:
        return read_blocks(input, argument, depth, 0);
    case MAP:
        return read_blocks(input, argument, depth, 1);
    case UNION:
        branch = read_choice(input, argument);
        return branch ? read_value(input, branch, depth) : NULL;
    case RECORD:
        return read_record(input, argument, depth);
    case REFERENCE:
        return read_reference(input, argument, depth);
    case LOGICAL:
        return read_logical(input, argument, depth);
    default:
        return decline();
    }
}

static PyObject *decode(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count) {
    if (count != 2) return PyErr_Format(PyExc_TypeError, "decode takes a program and a payload");
    Py_buffer payload;
    if (PyObject_GetBuffer(arguments[1], &payload, PyBUF_SIMPLE) < 0) return NULL;
    Input input = {payload.buf, (const char *)payload.buf + payload.len};
    PyObject *value = read_value(&input, arguments[0], 0);
    PyBuffer_Release(&payload);
    return value;
}

static PyMethodDef methods[] = {
    {"decode", (PyCFunction)(void (*)(void))decode, METH_FASTCALL, "decode(program, payload) returns the payload's first value."},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "odradek.serde._avro_decoding", .m_methods = methods};

PyMODINIT_FUNC PyInit__avro_decoding(void) { return PyModuleDef_Init(&definition); }
