from odradek.sql.dialect import Dialect
from odradek.sql.functions.registry import Functions
from odradek.sql.functions.standard.library import CATEGORY
from tests.sampling import random_seed
from tests.sql.standard.comparison import Comparison


def test_generated_expressions_and_queries_give_postgresql_results_or_errors(oracle):
    comparison = Comparison(oracle, random_seed())
    comparison.run(expressions=300, queries=30)
    assert comparison.differences == []
    assert comparison.counts["expressions in DuckDB"]["equal"] > 150


def test_no_ksqldb_function_is_available_under_a_postgresql_name(oracle):
    names = {name for (name,) in oracle.execute("SELECT upper(proname) FROM pg_proc")}
    standard = Functions(Dialect(is_standard=True).settings)
    shared = {one.name for one in Functions().all() if one.name in names and standard.get(one.name).category != CATEGORY}
    # These mean the same in both.
    assert shared == {"BOOL_AND", "BOOL_OR", "COUNT", "UNNEST"}
