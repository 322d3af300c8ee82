import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.codegen.compiler import constant_value
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.coercion import CoercionError
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_expression, parse_type
from tests.sql.evaluation import KSQLDB, cases, scope_of, text_of

COLUMNS = {
    "i": "INT",
    "n": "INT",
    "l": "BIGINT",
    "d": "DOUBLE",
    "m": "DECIMAL(4, 2)",
    "s": "STRING",
    "rowtime": "BIGINT",
    "r": "STRUCT<a INT>",
}
ROW = (-7, None, 2**63 - 1, 0.1, constant_value(parse_expression("12.50"), Functions()), "a%b\nc", 86_400_000, None)


@pytest.mark.parametrize(
    ("sql", "expected"),
    cases(r"""
    2147483647 + 1 ==> -2147483648
    l + 1 ==> -9223372036854775808
    ARRAY[i / 2, i % 2, 7 / -2, 7 % -2, i / i, -2147483648 / -1] ==> [-3, -1, -3, 1, 1, -2147483648]
    ARRAY[d / 0, -d / 0, d % 0, 0e0 / 0] ==> [Infinity, -Infinity, NaN, NaN]
    ARRAY[1e7, 9.9999999e7, 1e-3, 1.5e-4, -0e0] ==> [1.0E7, 9.9999999E7, 0.001, 1.5E-4, -0.0]
    m * m ==> 156.2500
    m / 3.0 ==> 4.166667
    (m - m) * -1 ==> 0.00
    l * 1000000000000.000001 ==> 9223372036854775816223372036854.775807
    d = 0.1 AND m = 12.5 AND m > i ==> true
    NOT (n = 1) AND n IS DISTINCT FROM 1 AND n NOT IN (1) AND n NOT BETWEEN 1 AND 2 ==> true
    COALESCE(n + 1, 0) ==> 0
    i IN ('-7', 1.5) AND ARRAY[i] IN (ARRAY['-7']) AND i IN (n, i + 0) ==> true
    ARRAY['x', 1, true] ==> [x, 1, true]
    ARRAY[1, '2.50'] ==> [1.00, 2.50]
    ARRAY[ARRAY[4, 5][0], ARRAY[4, 5][-1], ARRAY[4, 5][3], MAP('a' := 1)['b'], r->a] ==> [null, 5, null, null, null]
    s LIKE 'a!%_%c' ESCAPE '!' AND s LIKE '%b%' AND s NOT LIKE 'a.%' AND s NOT LIKE 'a' ==> true
    rowtime = '1970-01-02' AND rowtime < TIMESTAMP '1970-01-02' + INTERVAL '1' SECOND ==> true
    DATE '2020-01-02' > TIMESTAMP '2020-01-01T23:59' AND TIME '10:00' < '10:00:01' ==> true
    CASE i WHEN 1 THEN 1 WHEN -7 THEN 2.5 END ==> 2.5
    CASE WHEN i < 0 THEN 0 ELSE 1 / 0 END ==> 0
    ARRAY[CAST(1e30 AS INT), CAST(l AS INT), CAST(-1.9 AS INT), CAST(' 12 ' AS INT)] ==> [2147483647, -1, -1, 12]
    CAST(1.005e0 AS DECIMAL(4, 2)) ==> 1.01
    ARRAY[CAST('Y' AS BOOLEAN), CAST('1' AS BOOLEAN)] ==> [true, false]
    CAST('2020-05-26T01:34+0200' AS TIMESTAMP) ==> 2020-05-25T23:34:00.000
    CAST(TIMESTAMP '1969-12-31T23:59:00.5' AS TIME) ==> 23:59
    CAST(STRUCT(a := 1, b := 2) AS STRUCT<b STRING, c INT>) ==> Struct{B=2}
    'a' || CAST(NULL AS STRING) ==> a
    GREATEST(l, 0) ==> 9223372036854775807
    TRANSFORM(ARRAY[1, 2], x => REDUCE(ARRAY[10, 20], i, (t, y) => t + x * y)) ==> [23, 53]
    """),
)
def test_ksqldb_rules(sql, expected):
    assert text_of(sql, scope_of(functions=KSQLDB, **COLUMNS), ROW) == expected


@pytest.mark.parametrize(
    ("sql", "expected"),
    cases("""
    ARRAY[NOT (n = 1), n = NULL, i IN (1, NULL), i IN (1, n), n = 1 OR true, n = 1 AND false] ==> [null, null, null, null, true, false]
    i = '-7' ==> true
    ARRAY['a' || NULL, 'a' || 1] ==> [null, a1]
    DATE_TRUNC('week', '2024-05-19') ==> 2024-05-13T00:00:00.000
    ROUND(-2.5) ==> -3
    """),
)
def test_standard_rules(sql, expected):
    assert text_of(sql, scope_of(standard=True, **COLUMNS), ROW) == expected


def test_standard_overflow_is_an_error():
    with pytest.raises(SqlError, match="out of range"):
        text_of("l + 1", scope_of(standard=True, **COLUMNS), ROW)


@pytest.mark.parametrize(
    ("sql", "expected"),
    cases("""
    m + i ==> DECIMAL(13, 2)
    m * m ==> DECIMAL(9, 4)
    m / m ==> DECIMAL(11, 7)
    m % l ==> DECIMAL(4, 2)
    m + d ==> DOUBLE
    GREATEST(m, 100.5) ==> DECIMAL(5, 2)
    ROUND(m) ==> DECIMAL(2, 0)
    COALESCE(i, l) ==> BIGINT
    """),
)
def test_types(sql, expected):
    assert str(type_of(parse_expression(sql), scope_of(**COLUMNS))) == expected


@pytest.mark.parametrize(
    ("sql", "message"),
    cases("""
    i < s ==> Cannot compare I (INTEGER) to S (STRING) with LESS_THAN.
    i = NULL ==> Comparison with NULL not supported: INTEGER = NULL
    s * 2 ==> Unsupported arithmetic types. STRING INTEGER
    i IN (s) ==> operator does not exist: INTEGER = STRING (S)
    i IN ('x') ==> invalid input syntax for type INTEGER: "x".
    i AND true ==> The operand of AND must be BOOLEAN
    CAST(true AS INT) ==> Cast of BOOLEAN to INTEGER is not supported
    CASE WHEN true THEN 1 ELSE 'x' END ==> Type for the default clause
    LEAST(i, l) ==> Function 'least' cannot be resolved due to ambiguous method parameters (INTEGER, BIGINT).
    UCASE(i) ==> Function 'ucase' does not accept parameters (INTEGER).
    SUBSTRNG(s, 1) ==> Did you mean `SUBSTRING`?
    r->b ==> Could not find field 'B' in 'R'.
    FILTER(ARRAY[1], x => x) ==> must return BOOLEAN
    TOPK(i, n) ==> must be a literal constant
    SUM(i) ==> The aggregate function SUM is not allowed here.
    """),
)
def test_invalid_expressions_have_a_position(sql, message):
    with pytest.raises(SqlError) as raised:
        text_of(sql, scope_of(**COLUMNS), ROW)
    assert message in str(raised.value)
    assert raised.value.position is not None


def test_constants_widen_but_never_round():
    def coerced(sql, target):
        return constant_value(parse_expression(sql), Functions(), parse_type(target))

    assert repr(coerced("ARRAY[1, NULL]", "ARRAY<DOUBLE>")) == "[1.0, None]"
    assert coerced("'1970-01-03'", "DATE") == 2
    for sql, target in (("1.25", "DECIMAL(3, 1)"), ("3000000000", "INT"), ("'1'", "INT"), ("1e0", "DECIMAL(3, 1)")):
        with pytest.raises(CoercionError):
            coerced(sql, target)


@pytest.mark.parametrize("standard", [False, True])
@pytest.mark.parametrize(
    "sql",
    [
        *("CAST(3000000000 AS INT)", "CAST(3e9 AS INT)", "CAST(1e30 AS BIGINT)", "CAST(SQRT(-1) AS INT)", "CAST(3000000000.5 AS INT)"),
        *("2147483647 + 1", "-2147483648 / -1", "9223372036854775807 * 2", "ABS(-2147483648)", "ROUND(1e300)", "TRUNC(-1e19)"),
        *("CAST(ARRAY[3000000000] AS ARRAY<INT>)", "CAST(STRUCT(a := MAP('k' := 3e9)) AS STRUCT<a MAP<STRING, INT>>)"),
        *("REDUCE(ARRAY[2147483647], 1, (s, x) => s + x)", "DATEADD(DAYS, 2147483647, DATE '2024-01-01')"),
        *("TIMESTAMPADD(DAYS, 1, FROM_UNIXTIME(9223372036854775807))", "CAST(FROM_UNIXTIME(9223372036854775807) AS DATE)"),
    ],
)
def test_an_overflow_fails_except_in_the_arithmetic_of_ksqldb(sql, standard):
    assert text_of(sql, scope_of(functions=KSQLDB)) != "null"
    with pytest.raises(SqlError, match=r"out of range|NaN"):
        text_of(sql, scope_of(standard))
