"""Edge cases. The ordinary case of each function is an example in docs/sql-functions.md, which `test_reference` recomputes."""

# ruff: noqa: E501

import pytest

from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.codegen.compiler import EvaluationError
from odradek.sql.language.functions import limits
from tests.sql.evaluation import KSQLDB, cases, scope_of, text_of
from tools import generate_sql_functions


def test_reference():
    assert generate_sql_functions.TARGET.read_text() == generate_sql_functions.page_text()


@pytest.mark.parametrize(
    ("sql", "expected"),
    cases(r"""
    ARRAY[LEN('a😀'), LENGTH('a😀'), INSTR('😀a', 'a'), INSTR('banana', 'an', -1), INSTR('banana', 'a', -1, 3), INSTR(NULL, 'a')] ==> [3, 2, 3, 4, 2, 0]
    ARRAY[SUBSTRING('abc', -2), SUBSTRING('abc', 0, 2), SUBSTRING('abc', 9), SUBSTRING('😀é', 2), SUBSTRING('a😀', 2, 2)] ==> [bc, ab, , ?é, 😀]
    ARRAY[LPAD('abc', 2, 'x'), LPAD('a', 4, 'xy'), RPAD('a', 3, ''), CHR('\ud83d\ude00'), CHR(-1)] ==> [ab, xyxa, null, 😀, null]
    ARRAY[SPLIT('ab', ''), SPLIT('-a-', '-')] ==> [[a, b], [, a, ]]
    ARRAY[ENCODE('0xa41', 'hex', 'base64'), ENCODE('x''41''', 'hex', 'ascii'), ENCODE('é', 'utf8', 'hex')] ==> [CkE=, A, c3a9]
    INT_FROM_BYTES(TO_BYTES('feffffff', 'hex'), 'little_endian') ==> -2
    ARRAY[REGEXP_REPLACE('ab', '', '-'), REGEXP_REPLACE('ab', '$', '!'), REGEXP_REPLACE('ab', '(a)', '$12\$')] ==> [-a-b-, ab!, a2$b]
    ARRAY[REGEXP_SPLIT_TO_ARRAY('éb', ''), REGEXP_SPLIT_TO_ARRAY('1a1', '\d'), REGEXP_EXTRACT_ALL('\p{Alpha}+', 'é ab')] ==> [[é, b], [, a, ], [ab]]
    REGEXP_LIKE(REPEAT('a', 5000) + '!', '^(a+)+$') ==> false
    ARRAY[ROUND(-2.5e0), ROUND(0.49999999999999994e0), ROUND(1e300), TRUNC(-1.9e0), ABS(-2147483648)] ==> [-2, 0, 9223372036854775807, -1, -2147483648]
    ARRAY[ROUND(1250e0, -2), ROUND(1.005e0, 2), ROUND(1.5e0, 2147483647), CEIL(-0.5e0)] ==> [1300.0, 1.01, 1.5, -0.0]
    ARRAY[SQRT(-1), LN(0), EXP(1000), SINH(-1000), POWER(0, -1), POWER(-8, 0.5), LOG(1, 2)] ==> [NaN, -Infinity, Infinity, -Infinity, Infinity, NaN, NaN]
    FORMAT_TIMESTAMP(FROM_UNIXTIME(-1), 'yy-MM-dd''T''hh:mm:ss.SSSSS a XXX EEE D QQQ', '-03:30') ==> 69-12-31T08:29:59.99900 PM -03:30 Wed 365 Q4
    FORMAT_DATE(DATE '2024-12-30', 'YYYY-ww[ HH]') ==> 2025-01
    FROM_DAYS(3000000) ==> +10183-09-21
    PARSE_TIMESTAMP('20240230123456789', 'yyyyMMddHHmmssSSS') ==> 2024-02-29T12:34:56.789
    PARSE_TIMESTAMP('1 jul 24 12:00 am PST', 'd MMM yy hh:mm a z') ==> 2024-07-01T07:00:00.000
    PARSE_TIMESTAMP('2024-03-31 02:30', 'yyyy-MM-dd[ HH:mm[:ss]]', 'Europe/Prague') ==> 2024-03-31T01:30:00.000
    PARSE_TIMESTAMP('2024-10-27 02:30+01:00 Europe/Prague', 'yyyy-MM-dd HH:mmXXX VV') ==> 2024-10-27T01:30:00.000
    PARSE_TIMESTAMP('2024-05-17 12:00 +0800 CST', 'yyyy-MM-dd HH:mm Z z') ==> 2024-05-17T04:00:00.000
    PARSE_DATE('2024-5-7 noon', 'yyyy-MM-dd') ==> 2024-05-07
    PARSE_DATE('12/31/99', 'MM/dd/yy') ==> 1999-12-31
    PARSE_DATE('1/2/5', 'M/d/y') ==> 2005-01-02
    PARSE_DATE('12/31/2099', 'MM/dd/yy') ==> 2099-12-31
    PARSE_DATE('2023-02-30', 'yyyy-MM-dd') ==> 2023-03-02
    ARRAY[EXTRACT(WEEK FROM DATE '2021-01-03'), EXTRACT(DOW FROM DATE '2021-01-03')] ==> [53, 0]
    DATE_TRUNC('quarter', DATE '1969-12-31') ==> 1969-10-01T00:00:00.000
    ARRAY_DISTINCT(ARRAY[ARRAY[1], NULL, ARRAY[1], NULL]) ==> [[1], null]
    ARRAY[SLICE(ARRAY[1, 2], 0, 1), SLICE(ARRAY[1, 2], NULL, 1), GENERATE_SERIES(3, 1), ARRAY_SORT(ARRAY[1], 'up')] ==> [null, [1], [3, 2, 1], null]
    ARRAY[EXTRACTJSONFIELD('{"a b": null}', '$["a b"]'), EXTRACTJSONFIELD('{"a": {"b": "é"}}', '$.a')] ==> [null, {"b":"é"}]
    ARRAY[JSON_ARRAY_CONTAINS('[1]', true), JSON_ARRAY_CONTAINS('[1.5]', 1.5e0), IS_JSON_STRING('NaN'), IS_JSON_STRING('')] ==> [false, true, false, false]
    ARRAY[GREATEST(1e0, SQRT(-1)), LEAST(SQRT(-1), 1e0), ARRAY_MAX(ARRAY[1e0, SQRT(-1)]), ARRAY_MIN(ARRAY[SQRT(-1), 1e0])] ==> [NaN, 1.0, NaN, 1.0]
    ARRAY_SORT(ARRAY[3e0, SQRT(-1), NULL, 1e0, 2e0]) ==> [1.0, 2.0, 3.0, NaN, null]
    ARRAY_SORT(ARRAY[1e0, SQRT(-1), 3e0], 'DESC') ==> [NaN, 3.0, 1.0]
    GREATEST(DATE '2020-01-01', NULL, '2022-06-14') ==> 2022-06-14
    REDUCE(ARRAY[1.25, 1.25], 0.00, (s, x) => s + x) ==> 2.50
    REGEXP_REPLACE('abc', '[a-z&&[^b]]', '') ==> b
    REGEXP_REPLACE('a&&[b', '[[:alpha:]&]|[[]', '-') ==> -----
    JSON_CONCAT('[1]', '{"a": 2}', '3') ==> [1,{"a":2},3]
    TO_JSON_STRING(MAP('b' := DATE '2020-01-02', 'a' := NULL)) ==> {"a":null,"b":"2020-01-02"}
    ARRAY[URL_EXTRACT_HOST('http://u@[::1]:80/'), URL_EXTRACT_PATH('mailto:a@b'), URL_EXTRACT_PARAMETER('/?a&b=1', 'a')] ==> [[::1], null, ]
    """),
)
def test_edge_cases(sql, expected):
    assert text_of(sql, scope_of(functions=KSQLDB)) == expected


@pytest.mark.parametrize(
    ("sql", "message"),
    cases("""
    LPAD('a', 2000000000, 'b') ==> exceeds the limit
    REPLACE(REPEAT('a', 100000), 'a', REPEAT('b', 100000)) ==> exceeds the limit
    REGEXP_REPLACE(REPEAT('a', 100000), 'a', REPEAT('b', 100000)) ==> exceeds the limit
    REDUCE(GENERATE_SERIES(1, 64), 'a', (s, x) => s + s) ==> exceeds the limit
    GENERATE_SERIES(1, 2000000000) ==> exceeds the limit
    GENERATE_SERIES(1, 2, -1) ==> wrong sign
    CAST('1e999999999' AS DECIMAL(5, 1)) ==> Numeric field overflow
    CAST(9.99 AS DECIMAL(2, 1)) ==> Numeric field overflow
    CAST('1_0' AS INT) ==> For input string
    REGEXP_LIKE('a', '(?=a)') ==> Lookaround
    ENCODE('X''', 'hex', 'utf8') ==> Error computing
    LTRIM('a', REPEAT('b', 100000)) ==> at most
    INSTR(REPEAT('a', 200000), REPEAT('a', 100000), 1, 100000) ==> exceeds the limit
    FORMAT_DATE(DATE '2020-01-01', 'HH') ==> Unsupported field
    PARSE_TIMESTAMP('2020-13-01', 'yyyy-MM-dd') ==> not a valid date
    CONVERT_TZ(NOW(), 'UTC', 'Mars/Olympus') ==> Unknown time-zone ID
    URL_EXTRACT_HOST('http://a b') ==> invalid syntax
    """),
)
def test_failures(sql, message):
    with pytest.raises(EvaluationError, match=message):
        text_of(sql)


def test_nested_lambdas_share_one_budget(monkeypatch):
    monkeypatch.setattr(limits, "LAMBDA_STEPS_MAX", 1000)
    nested = "ARRAY_LENGTH(TRANSFORM(GENERATE_SERIES(1, {0}), x => FILTER(GENERATE_SERIES(1, {0}), y => y < 0)))"
    with pytest.raises(EvaluationError, match="steps per row"):
        text_of(nested.format(100))
    assert text_of(nested.format(10)) == "10"


def test_lambdas_that_scan_large_values_run_out_of_time(monkeypatch):
    monkeypatch.setattr(limits, "LAMBDA_SECONDS_MAX", 0.01)
    with pytest.raises(EvaluationError, match="seconds of CPU time"):
        text_of("TRANSFORM(ARRAY[GENERATE_SERIES(1, 20000)], a => FILTER(a, x => ARRAY_CONTAINS(a, -1)))")


def test_reduce_does_not_round_its_state():
    with pytest.raises(SqlError, match="must return DECIMAL"):
        text_of("REDUCE(ARRAY[1.25, 1.25], 0.0, (s, x) => s + x)")


def test_a_type_cannot_grow_exponentially():
    sql = "TRANSFORM(" * 17 + "ARRAY[1]" + ", x => STRUCT(a := x, b := x))" * 17
    with pytest.raises(LimitExceeded, match="type"):
        text_of(f"ARRAY_LENGTH({sql})")


@pytest.mark.parametrize("name", ["ROUND", "TRUNC"])
def test_rounding_a_bigint_keeps_its_digits(name):
    assert text_of(f"{name}(n, -1)", scope_of(n="BIGINT"), (1234567890123456781,)) == "1234567890123456780"


@pytest.mark.parametrize("value", ["CAST(-2147483648 AS INT)", "-9223372036854775807 - 1"])
def test_abs_does_not_wrap_in_standard_sql(value):
    with pytest.raises((EvaluationError, SqlError), match="out of range"):
        text_of(f"ABS({value})", scope_of(standard=True))


@pytest.mark.parametrize(
    ("call", "expected"), [("ROUND(9.9)", "10.0"), ("ROUND(9.99, 1)", "10.00"), ("CEILING(9.9)", "10.0"), ("FLOOR(-9.9)", "-10.0")]
)
def test_the_type_holds_a_carry_in_standard_sql(call, expected):
    assert text_of(f"COALESCE({call}, 0.5)", scope_of(standard=True)) == expected


def test_standard_rules_count_characters():
    scope = scope_of(standard=True)
    assert text_of("ARRAY[SUBSTRING('😀é', 1, 1), LPAD('😀é', 1, 'x'), RPAD('a', 2, '😀')]", scope) == "[😀, 😀, a😀]"
    assert text_of("ARRAY[LEN('a😀'), INSTR('😀a', 'a')]", scope) == "[2, 2]"


@pytest.mark.parametrize(("functions", "expected"), [(None, "[a😀, b, 😀, a😀]"), (KSQLDB, "[a?, ?b, ?, a?]")])
def test_a_cut_splits_an_emoji_only_in_the_arithmetic_of_ksqldb(functions, expected):
    cuts = "ARRAY[SUBSTRING('a😀b', 1, 2), SUBSTRING('a😀b', 3), LPAD('😀é', 1, 'x'), RPAD('a', 2, '😀')]"
    assert text_of(cuts, scope_of(functions=functions)) == expected
