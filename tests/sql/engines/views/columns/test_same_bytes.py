"""A sample of the comparison of rows with columns, and planted faults that it must find. `make sql-columns` runs the rest."""

import random
from collections import Counter

import numpy as np
import pytest

from odradek.sql.engines.adhoc import json_fields
from odradek.sql.engines.views.columns import routes, stages, states
from tests.sampling import random_seed
from tests.sql.engines.views.columns.comparison import EVIDENCE, counted_evidence, differences
from tests.sql.engines.views.comparison import oracle, simulated
from tests.sql.engines.views.comparison.cases import Case, Source, View
from tests.sql.engines.views.comparison.histories import placed

pytestmark = pytest.mark.skipif(json_fields._C is None, reason="the JSON decoder is not compiled")


# It computes for 40 seconds, which takes many times longer beside the other workers.
@pytest.mark.timeout(900)
def test_generated_queries_give_the_same_bytes_in_every_part_of_the_column_path():
    counts, unseen = Counter(), [*EVIDENCE, "kills", "entries of the processing log"]
    for seed in range(1, 30):
        assert list(differences(seed, counts)) == []
        if not (unseen := [name for name in unseen if not counts[name]]):
            break
    assert unseen == []
    assert counts["queries that used columns"] > counts["queries"] / 2 > counts["rejected queries"]


def test_the_queries_of_a_fresh_seed_give_the_same_bytes():
    assert list(differences(random_seed(), Counter())) == []


def rounded_sums(values, groups):
    return list(map(states.Decimal, np.bincount(groups.numbers, values, len(groups.members)).tolist()))


def without_ties(groups, order, count, leading_rows=routes.leading_rows):
    leaders = leading_rows(groups, order, count)
    return leaders[np.unique(groups.numbers[leaders], return_index=True)[1]] if count == 1 else leaders


def with_nulls_for_failures(expression, batch, evaluate=stages._Expression.evaluate):
    values = evaluate(expression, batch)
    return stages.exact_array([None] * batch.row_count, expression._type) if values is None else values


@pytest.mark.parametrize(
    ("owner", "name", "fault"),
    [
        (states, "_double_sums", rounded_sums),
        (routes, "leading_rows", without_ties),
        (stages._Expression, "evaluate", with_nulls_for_failures),
    ],
)
def test_a_planted_fault_is_found(monkeypatch, owner, name, fault):
    monkeypatch.setattr(owner, name, fault)
    assert any(True for seed in range(1, 30) for _ in differences(seed, Counter()))


def test_a_backlog_counts_once_when_its_servers_are_killed():
    """The real runtime and a broker, with default limits."""
    rng, counts = random.Random(1), Counter()
    events = Source("events", "STREAM", {"id": "BIGINT", "s": "STRING", "n": "INT"}, 0, 2)
    rows = [((), (number, f"é{rng.randrange(50)}", rng.randrange(2**31))) for number in range(10_000)]
    queries = (
        "SELECT s, COUNT(*) AS c0, MAX(n) AS c1 FROM events WHERE n > 1000000 GROUP BY s",
        "SELECT s, id FROM events QUALIFY ROW_NUMBER() OVER (PARTITION BY s ORDER BY n DESC, id) <= 2",
    )
    views = [View(f"v{number}", text, "PARTITIONS=2") for number, text in enumerate(queries)]
    case = Case(1, {"events": events}, list(placed(rng, events, rows)), views)
    with counted_evidence(counts):
        assert oracle.differences(case, oracle.expected_rows(case), simulated.run(case, counts)) == []
    assert counts["aggregated batches"] > 0
    assert counts["ranked batches"] > 0
    assert any(count for name, count in counts.items() if "kills" in name)
