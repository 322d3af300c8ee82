"""A strict view keeps a wrong result out of its topic, and then writes the difference. The comparison with DuckDB checks this too."""

import json
import random
from collections import Counter

import pytest

from odradek.changes.channels import FILL_MARK, REPAIR_HEADER, SUBSTITUTES_HEADER
from odradek.client import Header
from odradek.sql.engines.views import held_output
from odradek.sql.engines.views.operators import input_buffers
from odradek.sql.engines.views.problems import HELD
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import RunningView
from tests.sql.engines.views.comparison.published import Guard
from tests.sql.engines.views.transactions import workload
from tests.sql.engines.views.transactions.simulation import Simulation, capture

RATIOS = "SELECT id, 100 / x AS ratio FROM a"
TOTAL = "SELECT COUNT(*) AS n, SUM(x) AS x FROM accounts"
RAISE = ["UPDATE accounts SET x = x + 1 WHERE id < 3"]


class StrictView(RunningView):
    def __init__(self, query, partitions, seed=0):
        super().__init__(query, partitions, seed)
        self.guard = Guard(self.built.view, "out", Counter())

    def settle(self):
        """Return the records that the view has written since the last call. Every task restarts before each of its batches."""
        while self.step(self.rng.randint(1, 3), restarts=True):
            pass
        self.at(self.now_ms + 1_000)
        self.guard.clear(self.offset_metadata())
        self.at(self.now_ms + 1_000)
        records, self.logs["out"] = self.logs["out"], []
        return sorted((json.loads(record.key)["ID"], record.value and json.loads(record.value)["RATIO"]) for record in records)

    def offset_metadata(self):
        return [encode_offset_metadata(-1, task.context.offset_metadata) for task in self.tasks.values()]

    def is_holding(self):
        return any(HELD in task.context.offset_metadata for task in self.tasks.values())


@pytest.mark.parametrize("partitions", [1, 3])
@pytest.mark.parametrize("fault", [{"X": 0}, b"{"])
def test_only_the_difference_is_written_after_a_fault(partitions, fault):
    view = StrictView(RATIOS, partitions)
    for key in range(4):
        view.send("a", key, {"X": 1})
    assert view.settle() == [(key, 100) for key in range(4)]

    view.send("a", 0, fault)
    assert view.settle() == []
    for key, value in ((1, {"X": 2}), (2, {"X": 4}), (3, None), (4, {"X": 5})):
        view.send("a", key, value)
    assert (view.settle(), view.is_holding()) == ([], True)

    for key, value in ((2, {"X": 1}), (4, None)):
        view.send("a", key, value)
    assert view.settle() == []
    view.send("a", 0, {"X": 10})
    assert (view.settle(), view.is_holding()) == ([(0, 10), (1, 50), (3, None)], False)


def test_null_of_a_failed_expression_reaches_no_partition():
    rng = random.Random(random_seed())
    for seed in range(5):
        view = StrictView("SELECT k AS id, MAX(100 / x) AS ratio FROM a GROUP BY k", 3, seed)
        rows, published = {}, {}
        for turn in range(12):
            for key in range(6) if turn == 11 else rng.sample(range(6), 3):
                rows[key] = rng.choice([1, 2, 4] if turn == 11 else [0, 1, 2, 4, 5])
                view.send("a", key, {"K": key + 10, "X": rows[key]})
            while view.step(2, restarts=rng.random() < 0.2):
                pass
            assert not any(b"null" in (record.value or b"") for record in view.logs["out"])
            view.at(view.now_ms + 1_000).guard.clear(view.offset_metadata())
            published = {
                json.loads(value)["ID"]: json.loads(value)["RATIO"] for value in view.at(view.now_ms + 1_000).compacted("out").values()
            }
        assert published == {key + 10: 100 // x for key, x in rows.items()}


def test_obstacle_of_the_server_holds_the_output_until_a_clearance(monkeypatch):
    monkeypatch.setattr(held_output, "STEP_BYTES", 1)
    view = StrictView(RATIOS, 1)
    view.built.view.output.is_blocked = lambda: True
    for key in range(200):
        view.send("a", key, {"X": 1})
    assert view.rows() == []

    view.built.view.output.is_blocked = lambda: False
    assert view.at(view.now_ms + 1_000).rows() == []
    view.guard.clear([])
    assert 0 < len(view.at(view.now_ms + 1_000).rows()) < 200
    view.send("a", 199, {"X": 2})
    while view.is_holding():
        view.at(view.now_ms + 1_000).rows()
    assert sorted(view.rows()) == [*((key, 100) for key in range(199)), (199, 50)]


def test_oversized_row_takes_back_the_changes_that_came_with_it():
    view = StrictView("SELECT id, t AS ratio FROM a", 1)
    view.send("a", 0, {"T": "small"})
    view.send("a", 2, {"T": "x" * (2 << 20)})
    assert view.rows() == []

    view.send("a", 2, {"T": "fits"})
    assert sorted(view.rows()) == [(0, "small"), (2, "fits")]


def test_error_in_a_later_page_takes_back_the_earlier_pages(monkeypatch):
    monkeypatch.setattr(input_buffers, "PAGE_KEYS", 1)
    view = StrictView(RATIOS, 1)
    for key, divisor in ((0, 1), (2, 0), (4, 2)):
        view.send("a", key, {"X": divisor})
    assert view.rows() == []

    view.send("a", 2, {"X": 4})
    assert sorted(view.rows()) == [(0, 100), (2, 25), (4, 50)]


def strict_simulation(query, rng):
    view, requests = Simulation(query, rng), []
    view.output.is_strict, view.output.request = lambda: True, requests.append
    return view, requests


def test_view_with_whole_transactions_publishes_only_commits_without_a_failed_expression(monkeypatch):
    rng = random.Random(random_seed())
    checked_count = 0
    while checked_count < 3:
        monkeypatch.setattr(held_output, "STEP_BYTES", rng.choice([1, 1 << 20]))
        inner, transactions = workload.query(rng), [workload.transaction(rng) for _ in range(20)]
        values = [{row[2] for row in result} for result in capture(inner, transactions)[0]]
        if not (transient := sorted(set().union(*values) - values[-1] - {None})):
            continue
        checked_count += 1
        fatal = rng.choice(transient)
        query = f"SELECT id, k, x + 0 * (1 / (x - ({fatal}))) AS x FROM ({inner}) q"
        results, batches = capture(query, transactions)
        view, requests = strict_simulation(query, rng)
        for batch in batches:
            view.write(batch)
            for _ in range(rng.choice([0, 5, 40])):
                view.step(rng.randint(1, 9), restarts=rng.random() < 0.1)
        view.settle()
        for clearance in requests:
            clearance.is_granted = True
        view.settle()
        workload.check_order(view.results, [result for result, seen in zip(results, values, strict=True) if fatal not in seen], query)


def renamed(records):
    for topic, key, event in records:
        after = event.get("after")
        yield topic, key, event if after is None else event | {"after": {"id": after["id"], "k": after["k"], "amount": after["x"]}}


def unfit(records):
    for topic, key, event in records:
        yield topic, key, event if event.get("after") is None else event | {"after": event["after"] | {"x": "many"}}


@pytest.mark.parametrize(
    ("change", "headers", "is_held"),
    [
        (renamed, [], True),
        (unfit, [], True),
        (list, [Header(SUBSTITUTES_HEADER, b"k,x")], True),
        (list, [Header(SUBSTITUTES_HEADER, b"k")], False),
        (list, [Header(REPAIR_HEADER, FILL_MARK.encode())], False),
    ],
)
def test_event_that_may_lack_a_used_value_needs_a_clearance(change, headers, is_held):
    results, (snapshot, transaction) = capture(TOTAL, [RAISE])
    view, requests = strict_simulation(TOTAL, random.Random(0))
    view.write(snapshot)
    view.settle()

    view.write(change(transaction), headers)
    view.settle()

    assert (view.results, bool(requests)) == (results[:1] if is_held else results, is_held)
