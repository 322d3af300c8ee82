import copy
import itertools
import time
from decimal import Decimal

import pytest

from odradek.sql.language.codegen.compiler import EvaluationError
from odradek.sql.language.functions.python_values import from_python
from odradek.sql.language.functions.registry import FunctionKind, Functions
from tests.sql.evaluation import KSQLDB, aggregation_of, scope_of, state_of

SCOPE = scope_of(x="INT")
CALLS = [example for function in Functions().all() if function.kind is FunctionKind.AGGREGATE for example in function.examples]
CALLS += ["COUNT(*)", "COUNT(DISTINCT x)", "SUM(DISTINCT x)", "TOPK(x, -x, 2)", "SUM(x * 1.5)", "SUM(x * 1e0)"]
LEFT, RIGHT = [5, None, 1, 5], [2, 9, None, 1]


def result_of(aggregation, state):
    (result,) = aggregation.result(state)
    return pytest.approx(result) if isinstance(result, float) else result


@pytest.mark.parametrize("sql", CALLS)
def test_merge_undo_and_in_memory_agree_with_add(sql):
    aggregation = aggregation_of(sql, SCOPE)
    left, right, whole = (state_of(aggregation, values) for values in (LEFT, RIGHT, LEFT + RIGHT))
    before = copy.deepcopy((left, right, whole))
    expected = result_of(aggregation, whole)
    assert aggregation.result(aggregation.merge(aggregation.merge(aggregation.initial(), left), right)) == (expected,)
    aggregation.add(left, (7,))
    if not aggregation.without_undo:
        state = whole
        for value in RIGHT:
            state = aggregation.undo(state, (value,))
        assert aggregation.result(state) == (result_of(aggregation, left),)
    assert (left, right, whole) == before
    assert from_python(aggregation.state_types[0])(whole[0]) == whole[0]
    in_memory = aggregation_of(sql, SCOPE, in_memory=True)
    assert in_memory.result(state_of(in_memory, LEFT + RIGHT)) == (expected,)


def test_sums_wrap_in_ksqldb_and_widen_in_standard_sql():
    for standard, total, empty in ((False, -(2**31), 0), (True, 2**31, None)):
        aggregation = aggregation_of("SUM(x)", scope_of(standard, KSQLDB, x="INT"))
        assert aggregation.result(state_of(aggregation, [2**31 - 1, 1])) == (total,)
        assert aggregation.result(state_of(aggregation, [None])) == (empty,)


def test_a_decimal_overflow_fails_even_with_an_error_handler():
    aggregation = aggregation_of("SUM(x)", scope_of(x="DECIMAL(2, 1)"), on_error=lambda *_: None)
    with pytest.raises(EvaluationError, match="Numeric field overflow"):
        aggregation.result(state_of(aggregation, [Decimal("9.9"), Decimal("0.1")]))


@pytest.mark.parametrize(("functions", "expected"), [(None, 10), (KSQLDB, 100)])
def test_stddev_samp_is_the_variance_only_in_the_arithmetic_of_ksqldb(functions, expected):
    aggregation = aggregation_of("STDDEV_SAMP(x)", scope_of(functions=functions, x="INT"))
    assert aggregation.result(state_of(aggregation, [10, 20, 30])) == (expected,)


@pytest.mark.parametrize(("functions", "expected"), [(None, None), (KSQLDB, 0)])
@pytest.mark.parametrize(("sql", "values"), [("AVG(x)", [None]), ("STDDEV_SAMP(x)", [7]), ("STDDEV_SAMPLE(x)", [7, None])])
def test_an_undefined_statistic_is_zero_only_in_the_arithmetic_of_ksqldb(sql, values, functions, expected):
    aggregation = aggregation_of(sql, scope_of(functions=functions, x="INT"))
    assert aggregation.result(state_of(aggregation, values)) == (expected,)


@pytest.mark.parametrize("removed", [1e20, 0.1, float("inf"), float("nan")])
@pytest.mark.parametrize(
    ("sql", "released_state", "expected"),
    [
        ("SUM(x)", 3.0, 6),
        ("SUM_LIST(ARRAY[x])", 3.0, 6),
        ("AVG(x)", {"SUM": 3.0, "COUNT": 2}, 2),
        ("STDDEV_SAMP(x)", {"SUM": 3.0, "COUNT": 2, "M2": 0.5}, 1),
        ("CORR(x, -x)", {"X_SUM": 3.0, "Y_SUM": -3.0, "X_SQUARED_SUM": 5.0, "Y_SQUARED_SUM": 5.0, "XY_SUM": -5.0, "COUNT": 2}, -1),
    ],
)
def test_a_double_that_leaves_a_table_leaves_no_trace(sql, released_state, expected, removed):
    aggregation = aggregation_of(sql, scope_of(x="DOUBLE"), subtracts=True)
    for state in (state_of(aggregation, [1.0, 2.0]), (released_state,)):
        with_both = aggregation.add(aggregation.add(state, (removed,)), (3.0,))
        assert aggregation.result(aggregation.undo(with_both, (removed,))) == (expected,)


@pytest.mark.parametrize(
    ("sql", "limit"),
    [("HISTOGRAM(x)", 1000), ("COLLECT_LIST(x)", 5), ("COLLECT_SET(x)", 5), ("ARRAY_AGG(DISTINCT x)", 5), ("COUNT_DISTINCT(x)", 2048)],
)
def test_a_function_reports_once_that_it_has_reached_its_limit(sql, limit):
    functions, messages = Functions({f"ksql.functions.collect_{kind}.limit": 5 for kind in ("list", "set")}), []
    aggregation = aggregation_of(sql, scope_of(functions=functions, x="STRING"), on_error=lambda message, *_: messages.append(message))
    aggregation.result(state := state_of(aggregation, map(str, range(limit - 1))))
    assert messages == []
    for value in "ab":
        aggregation.result(state := aggregation.add(state, (value,)))
    assert [one.partition(":")[0] for one in messages] == [sql.upper()]


def test_collect_limit():
    scope = scope_of(functions=Functions({"ksql.functions.collect_list.limit": "2"}), x="INT")
    assert state_of(aggregation_of("COLLECT_LIST(x)", scope), LEFT) == ([5, None],)


def test_count_distinct_is_exact_when_small_and_close_when_large():
    aggregation = aggregation_of("COUNT_DISTINCT(x)", SCOPE)
    small, other, large = (state_of(aggregation, values) for values in (range(2000), range(1000, 3000), range(1000, 50_000)))
    assert aggregation.result(small) == (2000,)
    assert aggregation.result(aggregation.merge(small, other))[0] == pytest.approx(3000, rel=0.025)
    assert aggregation.result(aggregation.merge(small, large))[0] == pytest.approx(50_000, rel=0.025)
    assert len(large[0]) == 16_384


@pytest.mark.parametrize(
    ("sql", "expected"), [("MIN(x)", "1.0"), ("MAX(x)", "nan"), ("TOPK(x, 2)", "[nan, 2.0]"), ("TOPKDISTINCT(x, 3)", "[nan, 2.0, 1.0]")]
)
def test_nan_is_the_largest_double_in_any_order(sql, expected):
    aggregation = aggregation_of(sql, scope_of(x="DOUBLE"))
    for values in itertools.permutations([1.0, float("nan"), 2.0]):
        merged = aggregation.merge(state_of(aggregation, values[:1]), state_of(aggregation, values[1:]))
        assert str(aggregation.result(state_of(aggregation, values))[0]) == str(aggregation.result(merged)[0]) == expected


@pytest.mark.parametrize("in_memory", [False, True])
@pytest.mark.parametrize("argument", ["x", "ARRAY[x]"])
def test_nans_are_one_distinct_value(argument, in_memory):
    def result(sql):
        aggregation = aggregation_of(sql, scope_of(x="DOUBLE"), in_memory=in_memory)
        return aggregation.result(state_of(aggregation, [float("nan"), 1.0, float("nan")]))[0]

    assert result(f"COUNT(DISTINCT {argument})") == len(result(f"COLLECT_SET({argument})")) == 2


@pytest.mark.parametrize(("sql", "expected"), [("COLLECT_LIST(x)", [1.0]), ("SUM(DISTINCT x)", 1.0), ("ATTR(x)", 1.0)])
def test_a_table_can_subtract_a_nan(sql, expected):
    aggregation = aggregation_of(sql, scope_of(x="DOUBLE"))
    assert aggregation.result(aggregation.undo(state_of(aggregation, [float("nan"), 1.0]), (float("nan"),))) == (expected,)


def test_a_session_keeps_its_order_after_a_failover_to_an_older_server():
    aggregation = aggregation_of("LATEST_BY_OFFSET(x, 2)", scope_of(x="INT"))
    state = ([{"SEQ": time.time_ns() - 1000, "VAL": 1}],)
    for value in (2, 3):
        state = aggregation.add(aggregation.merge(aggregation.initial(), state), (value,))
    assert aggregation.result(state) == ([2, 3],)


def test_sum_list_adds_doubles_from_left_to_right():
    aggregation = aggregation_of("SUM_LIST(ARRAY[x, 1e0, -x])", scope_of(x="DOUBLE"))
    assert aggregation.result(state_of(aggregation, [1e20])) == (0.0,)
