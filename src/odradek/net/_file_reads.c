/* `read_into_in_python` of file_reads.py, with one release of the GIL. */

#include <Python.h>

#include <errno.h>
#include <unistd.h>

#define END_OF_FILE (-1)

typedef struct {
    int descriptor;
    long long position;
    Py_ssize_t size, start;
} Read;

/* Returns 0, END_OF_FILE or an errno value. */
static int read_fully(Read read, char *buffer) {
    for (Py_ssize_t done = 0; done < read.size;) {
        ssize_t count = pread(read.descriptor, buffer + read.start + done, read.size - done, read.position + done);
        if (count == 0) return END_OF_FILE;
        if (count < 0 && errno != EINTR) return errno;
        if (count > 0) done += count;
    }
    return 0;
}

static int parse_reads(PyObject *tuples, Read *reads, Py_ssize_t buffer_size) {
    for (Py_ssize_t index = 0; index < PyTuple_GET_SIZE(tuples); index++) {
        Read *read = &reads[index];
        PyObject *tuple = PyTuple_GET_ITEM(tuples, index);
        if (!PyArg_ParseTuple(tuple, "iLnn", &read->descriptor, &read->position, &read->size, &read->start)) return 0;
        if (read->position < 0 || read->size < 0 || read->start < 0 || read->size > buffer_size - read->start) {
            PyErr_SetString(PyExc_ValueError, "a range is outside the buffer");
            return 0;
        }
    }
    return 1;
}

static PyObject *read_all(Py_buffer *buffer, PyObject *tuples) {
    Py_ssize_t count = PyTuple_GET_SIZE(tuples);
    Read *reads = PyMem_New(Read, count);
    if (reads == NULL) return PyErr_NoMemory();
    PyObject *result = NULL;
    if (parse_reads(tuples, reads, buffer->len)) {
        int error = 0;
        Py_BEGIN_ALLOW_THREADS
        for (Py_ssize_t index = 0; index < count && error == 0; index++) error = read_fully(reads[index], buffer->buf);
        Py_END_ALLOW_THREADS
        errno = error;
        result = error > 0 ? PyErr_SetFromErrno(PyExc_OSError) : PyBool_FromLong(error == 0);
    }
    PyMem_Free(reads);
    return result;
}

static PyObject *read_into(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Py_buffer buffer;
    PyObject *list;
    if (!PyArg_ParseTuple(arguments, "w*O!", &buffer, &PyList_Type, &list)) return NULL;
    PyObject *tuples = PyList_AsTuple(list);
    PyObject *result = tuples == NULL ? NULL : read_all(&buffer, tuples);
    Py_XDECREF(tuples);
    PyBuffer_Release(&buffer);
    return result;
}

static PyMethodDef methods[] = {{"read_into", read_into, METH_VARARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_file_reads", .m_methods = methods};

PyMODINIT_FUNC PyInit__file_reads(void) { return PyModuleDef_Init(&definition); }
