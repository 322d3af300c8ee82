"""Generated JSON paths select what they select in PostgreSQL."""

import json
import random

import pytest

from odradek.sql.language.functions.standard import json_paths
from tests.sampling import random_seed
from tests.sql.standard.comparison import Comparison

SCALARS = (None, True, False, 0, 1, 1.5, -2, "", "a", "é")
STEPS = (".a", '."bb"', ".*", "[*]", "[0]", "[last]", "[1 to last]", "[0, 5]", "[last to 0]")


def document(rng, depth=3):
    kind = rng.randrange(4) if depth else 0
    if kind == 1:
        return [document(rng, depth - 1) for _ in range(rng.randrange(4))]
    return {key: document(rng, depth - 1) for key in rng.sample(["a", "bb", "c"], rng.randrange(4))} if kind else rng.choice(SCALARS)


def path(rng, start, depth):
    steps = (f" ? ({condition(rng, depth - 1)})" if depth and rng.random() < 0.4 else rng.choice(STEPS) for _ in range(rng.randrange(3)))
    return start + "".join(steps)


def condition(rng, depth):
    operand = rng.choice([json.dumps(rng.choice(SCALARS)), path(rng, rng.choice("@$"), 0)])
    comparison = f"{path(rng, '@', depth)} {rng.choice(['==', '!=', '<', '>=', '<>'])} {operand}"
    if rng.random() < 0.6:
        return comparison
    return rng.choice([f"!({comparison})", f"exists({path(rng, '@', 0)})", f"{comparison} {rng.choice(['&&', '||'])} !(@ > 0)"])


def test_generated_paths_select_the_same_items(oracle):
    rng = random.Random(random_seed())
    for _ in range(1_000):
        arguments = json.dumps(document(rng)), path(rng, "$", 2)
        normal, expected = oracle.execute(
            "SELECT d::text, jsonb_path_query_array(d, %s::jsonpath)::text FROM CAST(%s AS jsonb) d", arguments[::-1]
        ).fetchone()
        assert json_paths.encoded(json_paths._query(normal, arguments[1])) == expected, arguments


@pytest.mark.parametrize(
    "text", ["strict $.a", "$.a.size()", "$.**", "$ ? (@ > $limit)", "$[-1]", "$[01]", "$.a + 1", "$ ? (@ == 1e3)", ""]
)
def test_other_paths_are_errors(text):
    with pytest.raises(ValueError, match="invalid, or has more than"):
        json_paths._query("{}", text)


@pytest.mark.parametrize(
    "query",
    [
        """SELECT id, jsonb_path_query_first(jsonb_build_object('a', ARRAY[id, 3]), '$.a[*] ? (@ > 3)') FROM t""",
        """SELECT id, jsonb_path_exists(to_jsonb(id), CAST('$ ? (@ == 1)' AS jsonpath)) FROM t""",
        "SELECT id, jsonb_path_query_array(to_jsonb(id), '$[0]'::jsonpath) FROM t",
    ],
)
def test_path_functions_work_ad_hoc_and_in_a_view(oracle, query):
    comparison = Comparison(oracle, 1)
    comparison.run_one(query)
    assert comparison.differences == []
    assert comparison.counts == {"queries": {"equal": 1}, "views": {"equal": 1}}, comparison.refusals
