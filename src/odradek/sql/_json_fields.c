/* Decodes top-level fields of JSON objects into Arrow buffers, without the GIL. adhoc/json_fields.py is its interface.
 *
 * It validates each whole document, and declines the batch at anything that is malformed or unusual. The Python decoders then read that
 * batch, so only they coerce values and report errors. Every function that returns a bool returns false to decline. */

#include <Python.h>

#include <float.h>
#include <math.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DEPTH_MAX 32
#define DIGITS_MAX 40
#define EXPONENT_DIGITS_MAX 3
/* This many digits cannot overflow 64 unsigned bits. */
#define INTEGER_DIGITS_MAX 19
/* With these functions inlined, a record's cursor stays in registers. The others receive a copy of it. */
#define HOT static inline __attribute__((always_inline))

enum { BOOLEAN = 'b', INTEGER = 'i', BIGINT = 'l', DOUBLE = 'd', STRING = 's' };

/* `at` is never past `end`. */
typedef struct {
    const uint8_t *at, *end;
} Cursor;

/* The bytes between the quotes of a valid string. */
typedef struct {
    const uint8_t *start;
    Py_ssize_t size;
    bool has_escapes, is_ascii;
} Text;

/* Its value is its digits, read as one integer, times ten to the power of `exponent`. */
typedef struct {
    const uint8_t *start;
    Py_ssize_t digit_count;
    uint64_t digits;
    int exponent;
    bool is_negative, is_integer;
} Number;

typedef struct {
    const char *name;
    Py_ssize_t name_size, last_row;
    int kind;
    /* For strings, `values` has the offsets into `text`. */
    uint8_t *validity, *values, *text;
    Py_ssize_t values_size, text_size, text_capacity;
} Column;

typedef struct {
    Column *columns;
    Py_ssize_t count, next_column;
    /* One bit for the size of each name, modulo 64. */
    uint64_t name_sizes;
    int folds_case, declines_other_keys;
} Table;

/* Returns 0 at the end, which no rule of the grammar accepts. */
HOT uint8_t peek(const Cursor *cursor) { return cursor->at < cursor->end ? *cursor->at : 0; }

HOT bool take(Cursor *cursor, uint8_t byte) {
    if (cursor->at == cursor->end || *cursor->at != byte) return false;
    cursor->at++;
    return true;
}

HOT void skip_space(Cursor *cursor) {
    while (peek(cursor) <= ' ' && (take(cursor, ' ') || take(cursor, '\n') || take(cursor, '\t') || take(cursor, '\r'))) continue;
}

HOT bool take_token(Cursor *cursor, uint8_t byte) {
    if (__builtin_expect(take(cursor, byte), true)) return true;
    skip_space(cursor);
    return take(cursor, byte);
}

HOT bool take_word(Cursor *cursor, const char *word) {
    Py_ssize_t size = strlen(word);
    if (cursor->end - cursor->at < size || memcmp(cursor->at, word, size)) return false;
    cursor->at += size;
    return true;
}

static bool read_hex(Cursor *cursor, uint32_t *code) {
    *code = 0;
    for (int index = 0; index < 4; index++, cursor->at++) {
        uint8_t byte = peek(cursor), lower = byte | 0x20;
        if (byte >= '0' && byte <= '9') *code = *code * 16 + (byte - '0');
        else if (lower >= 'a' && lower <= 'f') *code = *code * 16 + (lower - 'a' + 10);
        else return false;
    }
    return true;
}

/* The cursor is after the backslash. */
static bool read_escape(Cursor *cursor, uint32_t *code) {
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    for (int index = 0; letters[index]; index++) {
        *code = meanings[index];
        if (take(cursor, letters[index])) return true;
    }
    if (!take(cursor, 'u') || !read_hex(cursor, code)) return false;
    if (*code < 0xD800 || *code > 0xDFFF) return true;
    uint32_t low;
    if (*code >= 0xDC00 || !take_word(cursor, "\\u") || !read_hex(cursor, &low) || low < 0xDC00 || low > 0xDFFF) return false;
    *code = 0x10000 + ((*code - 0xD800) << 10) + (low - 0xDC00);
    return true;
}

/* Skips one UTF-8 sequence of two to four bytes (RFC 3629). */
static bool skip_multibyte(Cursor *cursor) {
    static const uint32_t code_min[] = {0, 0x80, 0x800, 0x10000};
    uint8_t lead = peek(cursor);
    if (lead < 0xC0 || lead > 0xF4) return false;
    int following = 1 + (lead >= 0xE0) + (lead >= 0xF0);
    uint32_t code = lead & (0x3F >> following);
    cursor->at++;
    for (int index = 0; index < following; index++) {
        if ((peek(cursor) & 0xC0) != 0x80) return false;
        code = code << 6 | (*cursor->at++ & 0x3F);
    }
    return code >= code_min[following] && code <= 0x10FFFF && (code < 0xD800 || code > 0xDFFF);
}

/* Skips ASCII characters up to the next quote, backslash or control character. */
HOT void skip_plain_text(Cursor *cursor) {
#if PY_LITTLE_ENDIAN
    const uint64_t ones = 0x0101010101010101;
    for (; cursor->end - cursor->at >= 8; cursor->at += 8) {
        uint64_t word;
        memcpy(&word, cursor->at, 8);
        /* Each subtraction sets the top bit of a byte that is too low. A borrow affects only the bytes after the first such byte. */
        uint64_t stops = (word | (word - ' ' * ones) | ((word ^ '"' * ones) - ones) | ((word ^ '\\' * ones) - ones)) & 0x80 * ones;
        if (stops) {
            cursor->at += __builtin_ctzll(stops) / 8;
            return;
        }
    }
#endif
    while (peek(cursor) >= ' ' && *cursor->at < 0x80 && *cursor->at != '"' && *cursor->at != '\\') cursor->at++;
}

HOT bool read_text(Cursor *cursor, Text *text) {
    if (!take_token(cursor, '"')) return false;
    *text = (Text){.start = cursor->at, .is_ascii = true};
    for (;;) {
        skip_plain_text(cursor);
        text->size = cursor->at - text->start;
        if (__builtin_expect(take(cursor, '"'), true)) return true;
        Cursor copy = *cursor;
        if (take(&copy, '\\')) {
            uint32_t code;
            text->has_escapes = true;
            if (!read_escape(&copy, &code)) return false;
        } else {
            text->is_ascii = false;
            if (!skip_multibyte(&copy)) return false;
        }
        cursor->at = copy.at;
    }
}

/* Appends the digits to `value`, which may wrap around, and returns their count. */
HOT Py_ssize_t read_digits(Cursor *cursor, uint64_t *value) {
    const uint8_t *start = cursor->at, *at = start, *end = cursor->end;
    uint64_t sum = *value;
    while (at < end && *at >= '0' && *at <= '9') sum = sum * 10 + (*at++ - '0');
    *value = sum;
    cursor->at = at;
    return at - start;
}

HOT bool read_number(Cursor *cursor, Number *number) {
    bool is_negative = take(cursor, '-');
    *number = (Number){.start = cursor->at, .is_negative = is_negative, .is_integer = true};
    number->digit_count = read_digits(cursor, &number->digits);
    if (number->digit_count == 0 || (number->digit_count > 1 && *number->start == '0')) return false;
    if (take(cursor, '.')) {
        Py_ssize_t count = read_digits(cursor, &number->digits);
        if (count == 0 || count > DIGITS_MAX) return false;
        number->digit_count += count;
        number->exponent = -(int)count;
        number->is_integer = false;
    }
    if (take(cursor, 'e') || take(cursor, 'E')) {
        int sign = !take(cursor, '+') && take(cursor, '-') ? -1 : 1;
        uint64_t exponent = 0;
        Py_ssize_t count = read_digits(cursor, &exponent);
        if (count == 0 || count > EXPONENT_DIGITS_MAX) return false;
        number->exponent += sign * (int)exponent;
        number->is_integer = false;
    }
    return number->digit_count <= DIGITS_MAX;
}

static bool skip_container(Cursor *cursor, int depth);

HOT bool skip_value(Cursor *cursor, int depth) {
    Text text;
    Number number;
    skip_space(cursor);
    uint8_t first = peek(cursor);
    if (first == '"') return read_text(cursor, &text);
    if (first <= '9') return read_number(cursor, &number);
    if (first == '{' || first == '[') {
        Cursor copy = *cursor;
        if (depth == DEPTH_MAX || !skip_container(&copy, depth + 1)) return false;
        cursor->at = copy.at;
        return true;
    }
    return take_word(cursor, "null") || take_word(cursor, "true") || take_word(cursor, "false");
}

static bool skip_container(Cursor *cursor, int depth) {
    bool is_object = *cursor->at++ == '{';
    uint8_t closing = is_object ? '}' : ']';
    if (take_token(cursor, closing)) return true;
    do {
        Text key;
        if (is_object && !(read_text(cursor, &key) && take_token(cursor, ':'))) return false;
        if (!skip_value(cursor, depth)) return false;
    } while (take_token(cursor, ','));
    return take(cursor, closing);
}

HOT bool to_integer(const Number *number, uint64_t highest, int64_t *value) {
    if (!number->is_integer || number->digit_count > INTEGER_DIGITS_MAX || number->digits > highest + number->is_negative) return false;
    *value = (int64_t)(number->is_negative ? 0 - number->digits : number->digits);
    return true;
}

HOT bool to_double(const Number *number, double *value) {
    static const double powers[] = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,  1e8,  1e9,  1e10, 1e11,
                                    1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};
    if (FLT_EVAL_METHOD == 0 && number->digit_count <= DBL_DIG && abs(number->exponent) < (int)(sizeof powers / sizeof *powers)) {
        /* Both operands are exact, so the one operation rounds correctly. */
        double digits = (double)number->digits, power = powers[abs(number->exponent)];
        *value = number->exponent < 0 ? digits / power : digits * power;
    } else {
        /* Without a decimal point, strtod does not depend on the locale. */
        char text[DIGITS_MAX + 16];
        int size = 0;
        for (const uint8_t *at = number->start; size < number->digit_count; at++) {
            if (*at != '.') text[size++] = *at;
        }
        snprintf(text + size, sizeof text - size, "e%d", number->exponent);
        *value = strtod(text, NULL);
    }
    /* The integer -0 has no sign. */
    if (number->is_negative && !(number->is_integer && *value == 0)) *value = -*value;
    return isfinite(*value);
}

static uint8_t *write_utf8(uint8_t *out, uint32_t code) {
    static const uint8_t leads[] = {0, 0xC0, 0xE0, 0xF0};
    int following = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    *out++ = leads[following] | code >> 6 * following;
    while (following--) *out++ = 0x80 | (code >> 6 * following & 0x3F);
    return out;
}

/* A character is never longer than its escape, so the result has at most `text->size` bytes. */
HOT bool append_text(Column *column, const Text *text) {
    if (column->text_size + text->size >= column->text_capacity) {
        if (column->text_size + text->size > INT32_MAX / 4) return false;
        column->text_capacity = 2 * (column->text_size + text->size + 1);
        uint8_t *grown = PyMem_RawRealloc(column->text, column->text_capacity);
        if (!grown) return false;
        column->text = grown;
    }
    uint8_t *out = column->text + column->text_size;
    if (!text->has_escapes) {
        memcpy(out, text->start, text->size);
        column->text_size += text->size;
        return true;
    }
    for (Cursor cursor = {text->start, text->start + text->size}; cursor.at < cursor.end;) {
        uint32_t code;
        if (!take(&cursor, '\\')) *out++ = *cursor.at++;
        else if (read_escape(&cursor, &code)) out = write_utf8(out, code);
        else return false;
    }
    column->text_size = out - column->text;
    return true;
}

HOT void set_bit(uint8_t *bits, Py_ssize_t row) { bits[row >> 3] |= 1 << (row & 7); }

HOT bool read_field(Cursor *cursor, Column *column, Py_ssize_t row) {
    Text text;
    Number number;
    bool is_duplicate = column->last_row == row;
    if (is_duplicate) return false;
    column->last_row = row;
    skip_space(cursor);
    if (take_word(cursor, "null")) return true;
    set_bit(column->validity, row);
    if (column->kind == STRING) return read_text(cursor, &text) && append_text(column, &text);
    if (column->kind == BOOLEAN) {
        if (take_word(cursor, "false")) return true;
        set_bit(column->values, row);
        return take_word(cursor, "true");
    }
    if (!read_number(cursor, &number)) return false;
    if (column->kind == DOUBLE) return to_double(&number, (double *)column->values + row);
    return to_integer(&number, column->kind == INTEGER ? INT32_MAX : INT64_MAX, (int64_t *)column->values + row);
}

HOT bool has_name(const Column *column, const Text *key, bool as_upper_case) {
    for (Py_ssize_t index = 0; index < key->size; index++) {
        uint8_t byte = key->start[index];
        if (as_upper_case && byte >= 'a' && byte <= 'z') byte -= 'a' - 'A';
        if (byte != (uint8_t)column->name[index]) return false;
    }
    return true;
}

/* Fields usually have the order of the columns, so the search starts after the last match. */
HOT Column *find_column(Table *table, const Text *key) {
    if (!(table->name_sizes >> (key->size & 63) & 1)) return NULL;
    Py_ssize_t index = table->next_column;
    for (Py_ssize_t tried = 0; tried < table->count; tried++) {
        Column *column = &table->columns[index];
        if (++index == table->count) index = 0;
        if (column->name_size == key->size && (has_name(column, key, false) || (table->folds_case && has_name(column, key, true)))) {
            table->next_column = index;
            return column;
        }
    }
    return NULL;
}

static bool read_record(Cursor cursor, Table *table, Py_ssize_t row) {
    if (!take_token(&cursor, '{')) return false;
    if (!take_token(&cursor, '}')) {
        do {
            Text key;
            if (!read_text(&cursor, &key) || !take_token(&cursor, ':')) return false;
            if (key.has_escapes || (table->folds_case && !key.is_ascii)) return false;
            Column *column = find_column(table, &key);
            if (!column && table->declines_other_keys) return false;
            if (!(column ? read_field(&cursor, column, row) : skip_value(&cursor, 0))) return false;
        } while (take_token(&cursor, ','));
        if (!take(&cursor, '}')) return false;
    }
    skip_space(&cursor);
    return cursor.at == cursor.end;
}

static bool read_records(const Py_buffer *data, const uint8_t *offsets, Py_ssize_t row_count, Table *table) {
    const uint8_t *bytes = data->buf;
    for (Py_ssize_t row = 0; row < row_count; row++) {
        int32_t bounds[2];
        memcpy(bounds, offsets + row * sizeof(int32_t), sizeof bounds);
        if (bounds[0] < 0 || bounds[0] >= bounds[1] || bounds[1] > data->len) return false;
        if (!read_record((Cursor){bytes + bounds[0], bytes + bounds[1]}, table, row)) return false;
        for (Column *column = table->columns; column < table->columns + table->count; column++) {
            if (column->kind == STRING) ((int32_t *)column->values)[row + 1] = (int32_t)column->text_size;
        }
    }
    return true;
}

/* The caller frees the columns' buffers, also after an error. */
static PyObject *decode_table(const Py_buffer *data, const Py_buffer *offsets, PyObject *fields, Table *table) {
    Py_ssize_t row_count = offsets->len / (Py_ssize_t)sizeof(int32_t) - 1, bits_size = (row_count + 7) / 8;
    if (row_count < 1 || row_count > INT32_MAX / 8) Py_RETURN_NONE;
    for (Py_ssize_t index = 0; index < table->count; index++) {
        Column *column = &table->columns[index];
        if (!PyArg_ParseTuple(PyTuple_GET_ITEM(fields, index), "y#C", &column->name, &column->name_size, &column->kind)) return NULL;
        table->name_sizes |= (uint64_t)1 << (column->name_size & 63);
        column->last_row = -1;
        if (column->kind == BOOLEAN) column->values_size = bits_size;
        else if (column->kind == STRING) column->values_size = (row_count + 1) * sizeof(int32_t);
        else column->values_size = row_count * sizeof(int64_t);
        column->validity = PyMem_RawCalloc(bits_size, 1);
        column->values = PyMem_RawCalloc(column->values_size, 1);
        column->text = PyMem_RawMalloc(0);
        if (!column->validity || !column->values || !column->text) return PyErr_NoMemory();
    }
    bool is_usual;
    Py_BEGIN_ALLOW_THREADS
    is_usual = read_records(data, offsets->buf, row_count, table);
    Py_END_ALLOW_THREADS
    if (!is_usual) Py_RETURN_NONE;
    PyObject *result = PyList_New(table->count);
    for (Py_ssize_t index = 0; result && index < table->count; index++) {
        Column *column = &table->columns[index];
        PyObject *buffers =
            Py_BuildValue("y#y#y#", column->validity, bits_size, column->values, column->values_size, column->text, column->text_size);
        if (buffers) PyList_SET_ITEM(result, index, buffers);
        else Py_CLEAR(result);
    }
    return result;
}

/* decode(data, int32 offsets, ((name, kind), ...), folds_case, declines_other_keys) returns [(validity, values, text), ...] or None.
 * The buffers must not change during the call. */
static PyObject *decode(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Py_buffer data, offsets;
    PyObject *fields;
    Table table = {0};
    if (!PyArg_ParseTuple(arguments, "y*y*O!pp", &data, &offsets, &PyTuple_Type, &fields, &table.folds_case, &table.declines_other_keys)) {
        return NULL;
    }
    table.count = PyTuple_GET_SIZE(fields);
    table.columns = PyMem_RawCalloc(table.count, sizeof(Column));
    PyObject *result = table.columns ? decode_table(&data, &offsets, fields, &table) : PyErr_NoMemory();
    for (Py_ssize_t index = 0; table.columns && index < table.count; index++) {
        PyMem_RawFree(table.columns[index].validity);
        PyMem_RawFree(table.columns[index].values);
        PyMem_RawFree(table.columns[index].text);
    }
    PyMem_RawFree(table.columns);
    PyBuffer_Release(&data);
    PyBuffer_Release(&offsets);
    return result;
}

static PyMethodDef methods[] = {{"decode", decode, METH_VARARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_json_fields", .m_methods = methods};

PyMODINIT_FUNC PyInit__json_fields(void) { return PyModuleDef_Init(&definition); }
