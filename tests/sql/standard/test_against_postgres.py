import pytest

from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard.library import CATEGORY
from tests.sampling import random_seed
from tests.sql.engines.adhoc.plan_comparison import compare_standard
from tests.sql.standard.comparison import Comparison
from tests.sql.standard.float_rounding import differ_by_rounding


def test_generated_expressions_and_queries_give_postgresql_results_or_errors(oracle):
    comparison = Comparison(oracle, random_seed())
    comparison.run(expressions=300, queries=30)
    assert comparison.differences == []
    assert comparison.counts["expressions in DuckDB"]["equal"] > 150


def test_reused_plans_of_generated_queries_equal_new_plans(oracle):
    assert compare_standard(oracle, random_seed(), 4)["reused with other literals"] >= 4


def test_no_ksqldb_function_is_available_under_a_postgresql_name(oracle):
    names = {name for (name,) in oracle.execute("SELECT upper(proname) FROM pg_proc")}
    standard = Functions(Dialect(is_standard=True).settings)
    shared = {one.name for one in Functions().all() if one.name in names and standard.get(one.name).category != CATEGORY}
    # These mean the same in both.
    assert shared == {"BOOL_AND", "BOOL_OR", "COUNT", "UNNEST"}


@pytest.mark.parametrize(
    "text",
    [
        *("999999.99 ^ 0.5", "substring('A' FROM '12' FOR '1')", "'2024-10-27T02:30:00Z'::time", "right('abc', -2147483648)", "'a' ~ '$*'"),
        *("json_build_object('1'::json, 1)", "(ARRAY[1])[4294967296:1]", "width_bucket(1.0, 1e30, 0, 2147483647)"),
        "(int4__a)[NULL] + 1 / (id - id)",
        'SELECT "regr_intercept"(id * id, id * 0.11::float8 - 1711846800.25) FROM t',
        "SELECT corr(id + 'NaN'::float8, id) FROM t WHERE id = 1",
        "SELECT stddev_pop(id + 'NaN'::float8) FROM t WHERE id = 1",
    ],
)
def test_expression_that_once_differed(oracle, text):
    comparison = Comparison(oracle, 1)
    comparison.run_one(text)
    assert comparison.counts
    assert comparison.differences == []


@pytest.mark.parametrize(
    "query",
    [
        *(
            f"SELECT id % 3, percentile_cont({fraction}) WITHIN GROUP (ORDER BY interval '1 mon 1 day 00:00:01' * (id * id - 9) {order}) "
            "FROM t GROUP BY 1"
            for fraction, order in ((0.5, "ASC"), (0.37, "DESC"), (1, "ASC"))
        ),
        "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY interval_a) FROM t WHERE id < 0",
        *(
            f"SELECT id, rank() OVER (ORDER BY {array} {order}) FROM t"
            for array in ("int4__a", "(ARRAY[nullif(id % 3, 1), id % 2 - 1])[1:id % 3]", "ARRAY[float8_a, float8_b]", "ARRAY[date_a]")
            for order in ("ASC", "DESC NULLS LAST")
        ),
        "SELECT id FROM t ORDER BY ARRAY[nullif(id % 3, 1), -id] DESC, id LIMIT 5",
        "SELECT id FROM t ORDER BY ARRAY[nullif(id % 3, 1), -id] NULLS FIRST, id LIMIT 5",
    ],
)
def test_query_is_answered_ad_hoc_and_as_a_view(oracle, query):
    comparison = Comparison(oracle, 1)
    comparison.run_one(query)
    assert comparison.differences == []
    assert comparison.counts == {"queries": {"equal": 1}, "views": {"equal": 1}}, comparison.refusals


@pytest.mark.parametrize(
    ("base", "ours", "is_accepted"), [(2**63, 5.000003e17, True), (2**63, 5.001e17, False), (0, 5.000003e17, False), (2**63, -5e17, False)]
)
def test_variance_may_differ_only_by_the_precision_of_its_input(oracle, base, ours, is_accepted):
    query = f'SELECT 1e300::float8, "variance"({base} + x) FROM (VALUES (0::float8), (1e9)) AS s (x)'
    assert differ_by_rounding(oracle, query, ours, 5e17) == is_accepted


@pytest.mark.parametrize(("base", "ours", "is_accepted"), [(2e9, 1 + 1e-7, True), (2e9, 1 + 1e-5, False), (0, 1 + 1e-7, False)])
def test_regression_may_differ_only_by_the_precision_of_its_input(oracle, base, ours, is_accepted):
    query = f'SELECT "regr_slope"(x, {base} + x) FROM (VALUES (0::float8), (1)) AS s (x)'
    assert differ_by_rounding(oracle, query, ours, 1.0) == is_accepted
