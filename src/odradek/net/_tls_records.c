/* `decrypt_in_python` of tls_records.py, with one release of the GIL.
 *
 * It calls the public functions of the OpenSSL 3 library that Python has already loaded, and reads no structure of either project.
 * OpenSSL reports each new connection to the callbacks of CRYPTO_get_ex_new_index(3), which is how `wrap` finds the one that Python creates.
 */

#include <Python.h>

#include <dlfcn.h>
#include <stdbool.h>

/* Constants of OpenSSL's ABI. */
#define CRYPTO_EX_INDEX_SSL 0
#define SSL_ERROR_WANT_READ 2
#define SSL_ERROR_ZERO_RETURN 6

/* The states of tls_records.py. */
enum { FULL, DRAINED, ENDED, FAILED };

#define CAPSULE_NAME "odradek.net._tls_records.connection"

typedef void Observer(void *connection, void *data, void *all_data, int index, long number, void *argument);

static int (*get_ex_new_index)(int class_index, long number, void *argument, Observer *on_new, void *on_copy, Observer *on_free);
static int (*ssl_read_ex)(void *connection, void *buffer, size_t size, size_t *read_size);
static int (*ssl_get_error)(const void *connection, int result);
static void (*clear_error)(void);
static unsigned long (*peek_last_error)(void);
static const char *(*reason_error_string)(unsigned long error);

/* The connections that this thread has created: their number, and the latest unless it was freed. */
static _Thread_local size_t created_count;
static _Thread_local void *created;

static void on_new(void *connection, void *Py_UNUSED(data), void *Py_UNUSED(all_data), int Py_UNUSED(index), long Py_UNUSED(number),
                   void *Py_UNUSED(argument)) {
    created = connection;
    created_count++;
}

static void on_free(void *connection, void *Py_UNUSED(data), void *Py_UNUSED(all_data), int Py_UNUSED(index), long Py_UNUSED(number),
                    void *Py_UNUSED(argument)) {
    if (created == connection) created = NULL;
}

/* Never loads a library. If Python uses another one, the callbacks see no connection. */
static void observe_connections(void) {
    void *library = dlopen("libssl.so.3", RTLD_NOW | RTLD_NOLOAD);
    if (library == NULL) return;
    get_ex_new_index = dlsym(library, "CRYPTO_get_ex_new_index");
    ssl_read_ex = dlsym(library, "SSL_read_ex");
    ssl_get_error = dlsym(library, "SSL_get_error");
    clear_error = dlsym(library, "ERR_clear_error");
    peek_last_error = dlsym(library, "ERR_peek_last_error");
    reason_error_string = dlsym(library, "ERR_reason_error_string");
    if (get_ex_new_index && ssl_read_ex && ssl_get_error && clear_error && peek_last_error && reason_error_string) {
        get_ex_new_index(CRYPTO_EX_INDEX_SSL, 0, NULL, on_new, NULL, on_free);
    }
}

static void release_owner(PyObject *capsule) { Py_XDECREF(PyCapsule_GetContext(capsule)); }

/* wrap(create) returns (create(), handle). The handle keeps that object alive. It is None unless exactly one connection was created. */
static PyObject *wrap(PyObject *Py_UNUSED(module), PyObject *create) {
    static bool is_observing;
    if (!is_observing) observe_connections();
    is_observing = true;
    size_t count_before = created_count;
    PyObject *owner = PyObject_CallNoArgs(create);
    if (owner == NULL) return NULL;
    if (created_count != count_before + 1 || created == NULL) return Py_BuildValue("NO", owner, Py_None);
    PyObject *capsule = PyCapsule_New(created, CAPSULE_NAME, release_owner);
    if (capsule == NULL) {
        Py_DECREF(owner);
        return NULL;
    }
    PyCapsule_SetContext(capsule, Py_NewRef(owner));
    return Py_BuildValue("NN", owner, capsule);
}

static int read_records(void *connection, char *buffer, size_t size, size_t *filled) {
    while (*filled < size) {
        size_t read_size;
        int result = ssl_read_ex(connection, buffer + *filled, size - *filled, &read_size);
        if (result <= 0) {
            int error = ssl_get_error(connection, result);
            if (error == SSL_ERROR_WANT_READ) return DRAINED;
            return error == SSL_ERROR_ZERO_RETURN ? ENDED : FAILED;
        }
        *filled += read_size;
    }
    return FULL;
}

/* decrypt(handle, buffer) returns (size, state, OpenSSL's reason for a failure or None). */
static PyObject *decrypt(PyObject *Py_UNUSED(module), PyObject *arguments) {
    PyObject *capsule;
    Py_buffer buffer;
    if (!PyArg_ParseTuple(arguments, "Ow*", &capsule, &buffer)) return NULL;
    PyObject *result = NULL;
    void *connection = PyCapsule_GetPointer(capsule, CAPSULE_NAME);
    if (connection != NULL) {
        size_t filled = 0;
        int state;
        const char *reason = NULL;
        Py_BEGIN_ALLOW_THREADS
        /* The error queue belongs to the thread, and an old entry would make a read that only lacks input look like a failure. */
        clear_error();
        state = read_records(connection, buffer.buf, (size_t)buffer.len, &filled);
        if (state == FAILED) {
            reason = reason_error_string(peek_last_error());
            clear_error();
        }
        Py_END_ALLOW_THREADS
        result = Py_BuildValue("niz", (Py_ssize_t)filled, state, reason);
    }
    PyBuffer_Release(&buffer);
    return result;
}

static PyMethodDef methods[] = {{"wrap", wrap, METH_O, NULL}, {"decrypt", decrypt, METH_VARARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_tls_records", .m_methods = methods};

PyMODINIT_FUNC PyInit__tls_records(void) { return PyModuleDef_Init(&definition); }
