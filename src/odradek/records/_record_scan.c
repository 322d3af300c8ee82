/* `RecordSurvey._scan` of record_survey.py without the GIL. It only reads its input, and allocates nothing while it does. */

#include <Python.h>

#include <stdbool.h>
#include <stdint.h>

#define SIZE_BITS 28
#define TIME_BITS 56

/* `position` may be past `end`. Only `read_varint` accesses `data`, and it checks that. */
typedef struct {
    const uint8_t *data;
    int64_t position, end;
} Cursor;

typedef struct {
    int64_t min_delta, max_delta;
    bool has_null_key, is_in_sequence;
} Summary;

/* The value stays in zigzag form: an odd one is negative, and an even one is twice its value. */
static inline bool read_varint(Cursor *cursor, int bits_max, int64_t *value) {
    *value = 0;
    for (int shift = 0; shift < bits_max && cursor->position < cursor->end; shift += 7) {
        int64_t byte = cursor->data[cursor->position++];
        *value |= (byte & 0x7F) << shift;
        if (byte < 0x80) return true;
    }
    return false;
}

/* Skips a size and that many bytes. */
static inline bool skip_field(Cursor *cursor, bool *is_null) {
    int64_t size;
    if (!read_varint(cursor, SIZE_BITS, &size)) return false;
    *is_null = size & 1;
    if (!*is_null) cursor->position += size >> 1;
    return true;
}

static inline bool scan_record(Cursor record, int64_t index, Summary *summary) {
    int64_t delta, offset, headers;
    bool is_null;
    record.position++; /* The attributes byte is unused. */
    if (!read_varint(&record, TIME_BITS, &delta) || !read_varint(&record, SIZE_BITS, &offset)) return false;
    delta = (delta >> 1) ^ -(delta & 1);
    if (delta < summary->min_delta) summary->min_delta = delta;
    if (delta > summary->max_delta) summary->max_delta = delta;
    if (offset != index << 1) summary->is_in_sequence = false;
    if (!skip_field(&record, &is_null)) return false;
    if (is_null) summary->has_null_key = true;
    if (!skip_field(&record, &is_null) || !read_varint(&record, SIZE_BITS, &headers) || headers & 1) return false;
    for (; headers > 0; headers -= 2) {
        if (!skip_field(&record, &is_null) || is_null || !skip_field(&record, &is_null)) return false;
    }
    return record.position == record.end;
}

static bool scan_records(Cursor batch, int64_t count, Summary *summary) {
    for (int64_t index = 0; index < count; index++) {
        int64_t size;
        if (!read_varint(&batch, SIZE_BITS, &size) || size & 1) return false;
        Cursor record = {batch.data, batch.position, batch.position + (size >> 1)};
        if (record.end > batch.end || !scan_record(record, index, summary)) return false;
        batch.position = record.end;
    }
    return batch.position == batch.end;
}

/* scan(data, start, end, count) returns (least timestamp delta, greatest, has_null_key, is_in_sequence), or None if malformed. */
static PyObject *scan(PyObject *Py_UNUSED(module), PyObject *arguments) {
    const char *data;
    Py_ssize_t size, start, end, count;
    if (!PyArg_ParseTuple(arguments, "y#nnn", &data, &size, &start, &end, &count)) return NULL;
    if (start < 0 || start > end || end > size || count <= 0) Py_RETURN_NONE;
    Summary summary = {INT64_MAX, INT64_MIN, false, true};
    bool is_valid;
    Py_BEGIN_ALLOW_THREADS
    is_valid = scan_records((Cursor){(const uint8_t *)data, start, end}, count, &summary);
    Py_END_ALLOW_THREADS
    if (!is_valid) Py_RETURN_NONE;
    return Py_BuildValue("LLNN", (long long)summary.min_delta, (long long)summary.max_delta, PyBool_FromLong(summary.has_null_key),
                         PyBool_FromLong(summary.is_in_sequence));
}

static PyMethodDef methods[] = {{"scan", scan, METH_VARARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_record_scan", .m_methods = methods};

PyMODINIT_FUNC PyInit__record_scan(void) { return PyModuleDef_Init(&definition); }
