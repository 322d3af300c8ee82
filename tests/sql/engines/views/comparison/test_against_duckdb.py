"""A sample of the comparison, and planted faults that it must find. `make sql-views` runs the rest."""

from collections import Counter

import pytest

from odradek.sql.engines.views.exchange import Exchange
from odradek.sql.engines.views.operators.aggregate import Aggregate
from odradek.sql.engines.views.state import ViewState
from tests.sql.engines.views.comparison import shared, shuffled, simulated
from tests.sql.engines.views.comparison.cases import View
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.planning import without_documented_rejections
from tests.sql.engines.views.comparison.queries import generate
from tests.sql.engines.views.comparison.shrinking import describe, shrink


def compare(case, mode):
    return differences(case, expected_rows(case), mode.run(case, Counter()))


def check(seed, mode):
    case = without_documented_rejections(generate(seed)[0], Counter())
    assert [describe(case.only([one.view]), one) for one in compare(case, mode)] == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(30))
def test_views_equal_duckdb_when_delivery_is_shuffled(seed):
    check(seed, shuffled)


def test_views_equal_duckdb_when_servers_are_killed():
    check(1, simulated)


def test_views_equal_duckdb_when_they_share_fetches_and_commits():
    case, counts = generate(1)[0], Counter()
    case = case.only([view.name for view in case.views[:4]])
    assert differences(case, expected_rows(case), shared.run(case, counts)) == []
    assert counts["shared commits"] > 0
    assert counts["shared records"] > 0


def test_a_rejected_query_is_a_difference():
    case = generate(0)[0]._replace(views=[View("v1", "SELECT RANDOM() AS c0 FROM items", "PARTITIONS=1")])
    assert [one.symptom[:25] for one in compare(case, shuffled)] == ["the view failed: SqlError"]


def test_only_a_documented_rejection_is_removed_and_counted():
    join = "SELECT a.id AS c0 FROM items a FULL JOIN items b ON a.id = b.id AND "
    queries = [
        f"{join}FROM_UNIXTIME(a.id + b.id) < NOW()",
        "SELECT c0 FROM v0",
        f"{join}FROM_UNIXTIME(a.id) < NOW()",
        f"{join}RANDOM() < 1",
    ]
    views, counts = [View(f"v{number}", text, "PARTITIONS=1") for number, text in enumerate(queries)], Counter()
    assert without_documented_rejections(generate(0)[0]._replace(views=views), counts).views == views[2:]
    assert counts == {"documented rejections": 1, "readers of rejected views": 1}


def test_a_forgotten_second_extreme_is_found_and_shrunk(monkeypatch):
    monkeypatch.setattr(Aggregate, "_first_candidates", lambda self, section, keys: [None] * len(keys))
    seed, found = next((seed, one) for seed in range(30) for one in compare(generate(seed)[0], shuffled))
    small, difference = shrink(seed, found, lambda case: shuffled.run(case, Counter()), 12)
    original = generate(seed)[0].only([found.view])
    assert difference.symptom == "wrong rows"
    assert len(str(small.views)) < len(str(original.views))
    assert len(small.changes) < len(original.changes)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_wrong_result_in_the_topic_is_found(monkeypatch):
    monkeypatch.setattr(Exchange, "doubt", lambda *_: None)
    found = (difference for seed in range(30) for difference in compare(generate(seed)[0], shuffled))
    assert any("a wrong result was published" in difference.symptom for difference in found)


def test_state_that_is_not_restored_after_a_kill_is_found(monkeypatch):
    monkeypatch.setattr(ViewState, "restore", lambda *_: None)
    cases = (case.only([view.name]) for seed in range(5) for case in [generate(seed)[0]] for view in case.views)
    assert any(one.symptom == "wrong rows" for case in cases for one in compare(case, simulated))
