"""The paths that handle many keys together write the same bytes as those that handle one row at a time."""

import random
from collections import defaultdict
from contextlib import contextmanager
from decimal import Decimal
from unittest.mock import patch

import pytest
from msgspec import DecodeError

from odradek.sql.engines.views import compute_task, publisher
from odradek.sql.engines.views.encoding import pack, unpack
from odradek.sql.engines.views.operators import input_buffers, standard_sums
from odradek.sql.engines.views.operators.accumulators import Accumulators
from odradek.sql.engines.views.operators.result import KeyedResult
from odradek.sql.engines.views.plan import AggregateStep, TopStep
from odradek.sql.language.dialect import DIALECT_SETTING
from odradek.sql.language.functions.registry import Functions
from odradek.streams.stores.backend import MemoryBackend
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import REPARTITION, STATE, RunningView, plan_of

ROWS = "v-rows-changelog"
QUERIES = """
SELECT t, COUNT(*), SUM(x), MAX(f), MIN(d), SUM(d), AVG(f) FROM s GROUP BY t
SELECT d, MAX(x) FROM s GROUP BY d
SELECT f, m, COUNT(*) FROM s GROUP BY f, m
SELECT k, SUM(x), SUM(f), MAX(t) FROM a GROUP BY k HAVING COUNT(*) <> 2
SELECT COUNT(*), MAX(f), MIN(t) FROM a
SELECT k, COUNT(DISTINCT t), COUNT(DISTINCT f), SUM(DISTINCT d) FROM s GROUP BY k
SELECT t, COUNT(DISTINCT x), MEDIAN(k) FROM a GROUP BY t
SELECT id, t, f, d, m, 100 / k AS ratio FROM a
SELECT k, f FROM a
SELECT k, t FROM s WHERE x <> 1
SELECT t, f, d FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY t ORDER BY k DESC) = 1
SELECT f, t, ROW_NUMBER() OVER (PARTITION BY f ORDER BY d, t DESC NULLS FIRST) AS n FROM s QUALIFY n = 1
SELECT k, d FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY d, k ORDER BY k) = 1
SELECT x, t FROM s ORDER BY f LIMIT 1
SELECT a.id, b.t, a.f FROM a JOIN b ON a.k = b.id
""".strip().splitlines()
VALUES = {
    "K": [0, 1, 2, -(2**31)],
    "X": [-1, 1, 2**63 - 1, -(2**63)],
    "T": ["", "a", "a\0", "é😀", '"\\\n', "null", "long" * 100],
    "F": [0.0, -0.0, 5e-324, 1e308, -1.5, "NaN", "Infinity", "-Infinity"],
    "D": [1, 1.0, "1.00", "-0.00", -9999.99],
    "M": [{}, {"a": 1, "b": None}, {"b": None, "a": 1}],
}


@contextmanager
def row_by_row():
    with (
        patch.object(compute_task, "input_buffer", lambda step: None),
        patch.object(KeyedResult, "_replacements", lambda self, changes: None),
        patch.object(publisher.Publisher, "_publish_page", lambda self, keys, rows: False),
    ):
        yield


def generated_records(rng, topics, count):
    for _ in range(count):
        row = {name: rng.choice([*values, None]) for name, values in VALUES.items()}
        yield rng.choice(topics), rng.randrange(12), row if rng.random() < 0.85 else None, rng.randrange(2), rng.randrange(3)


def open_view(query, partitions, seed):
    """With an odd seed, the rows with the long text are too large for the result."""
    view = RunningView(query, partitions, seed)
    if seed % 2:
        view.built.view.limits.result = 300
        for partition in range(partitions):
            view.restart(REPARTITION, partition)
    return view


def stored(view, read_state=bytes):
    state = {key: read_state(value) for key, value in view.compacted(STATE).items()}
    stores = [task.stores["rows"] for (topic, _), task in sorted(view.tasks.items()) if topic == REPARTITION]
    entries = [store.synced().scan(b"", None, 1_000) for store in stores]
    return view.compacted("out"), view.compacted(ROWS), state, entries, view.warnings()


def without_trailing_zeros(data):
    """An exact sum keeps the scale of a value that was added and removed, unless one batch had both changes."""
    try:
        state = unpack(data)
    except DecodeError:
        return data
    return [Decimal(slot) if isinstance(slot, str) else slot for slot in state] if isinstance(state, list) else data


def history(query, seed):
    """Return what each key has received, and the stored bytes after each commit. A commit has several batches of each reader."""
    view, rng, states = open_view(query, 1, seed), random.Random(seed), []
    for _ in range(6):
        for record in generated_records(rng, view.plan.topics, rng.choice([1, 5, 40])):
            view.send(*record)
        for topic in view.plan.topics:
            while view.step(rng.randint(1, 9), only=topic):
                pass
        view.step(restarts=rng.random() < 0.3)
        states.append(stored(view))
    updates = defaultdict(list)
    for record in view.logs["out"] + view.logs[ROWS]:
        updates[record.topic, record.key].append((record.timestamp_ms, record.value))
    return updates, states


@pytest.mark.parametrize("query", QUERIES)
def test_each_commit_has_the_same_bytes_on_both_paths(query, monkeypatch):
    monkeypatch.setattr(publisher, "_PAGE_ROWS", 3)
    monkeypatch.setattr(input_buffers, "PAGE_KEYS", 4)
    first_seed = random_seed()
    for seed in (first_seed, first_seed + 1):
        with row_by_row():
            expected = history(query, seed)
        assert history(query, seed) == expected


@pytest.mark.parametrize("query", QUERIES)
def test_batches_with_restarts_end_with_the_bytes_of_single_records(query, monkeypatch):
    seed = random_seed()
    rng = random.Random(seed)
    monkeypatch.setattr(compute_task, "_BUFFERED_KEYS_MAX", rng.choice([3, 1_000]))
    monkeypatch.setattr(input_buffers, "PAGE_KEYS", rng.choice([1, 4]))
    with row_by_row():
        single = open_view(query, 3, seed)
        records = list(generated_records(rng, single.plan.topics, 120))
        for record in records:
            single.send(*record)
            while single.step(1):
                pass
    batched = open_view(query, 3, seed)
    for record in records:
        batched.send(*record)
    while batched.step(rng.randint(5, 30), restarts=rng.random() < 0.2):
        pass
    assert stored(batched, without_trailing_zeros) == stored(single, without_trailing_zeros)


@pytest.mark.parametrize(
    "query", ["SELECT k, COUNT(*) FROM s GROUP BY k", "SELECT k, x FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY x DESC) = 1"]
)
def test_key_is_published_once_however_many_batches_of_a_commit_change_it(query, monkeypatch):
    monkeypatch.setattr(compute_task, "_BATCH_ITEMS", 4)
    view = RunningView(query, 1)
    for number in range(100):
        view.send("s", 0, {"K": number % 5, "X": number})
    while view.step(5, only="s"):
        pass
    assert (len(view.rows()), len(view.logs["out"])) == (5, 5)


@pytest.mark.parametrize("partitions", [1, 3])
@pytest.mark.parametrize("query", [query for query in QUERIES if "ROW_NUMBER" in query or "LIMIT" in query])
def test_first_rows_equal_those_of_the_general_top_step(query, partitions):
    seed = random_seed()

    def finished(**options):
        view, rng = RunningView(query, partitions, seed, **options), random.Random(seed)
        for record in generated_records(rng, view.plan.topics, 80):
            view.send(*record)
        while view.step(rng.randint(1, 9), restarts=rng.random() < 0.2):
            pass
        return view.compacted("out"), view.compacted(STATE)

    with patch.object(TopStep, "keeps_first_row", False):
        expected_rows, expected_state = finished(keeps_first_rules=True)
    assert finished(keeps_first_rules=True) == (expected_rows, expected_state)
    rows, state = finished()
    assert rows == expected_rows
    assert len(state) <= len(expected_state) - len(rows)


@pytest.mark.parametrize(
    "query", ["SELECT k, MAX(x) FROM a GROUP BY k", "SELECT k, x FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY x DESC) <= 1"]
)
def test_groups_that_lose_their_first_value_find_the_next_in_one_read(query):
    view = RunningView(query, 1)
    for key in range(100):
        view.send("a", key, {"K": key // 2, "X": key}, partition=0)
    view.rows()
    for key in range(1, 100, 2):
        view.send("a", key, None, partition=0)
    with patch.object(MemoryBackend, "scan_each", autospec=True, side_effect=MemoryBackend.scan_each) as scan_each:
        assert sorted(row[:2] for row in view.rows()) == [(group, 2 * group) for group in range(50)]
    assert [len(call.args[1]) for call in scan_each.call_args_list] == [50]


def test_repeated_distinct_value_of_a_stream_is_not_logged_again():
    view = RunningView("SELECT COUNT(DISTINCT t) FROM s", 1)
    for text in ["needle", "other", "needle", "needle"]:
        view.send("s", 0, {"T": text})
        while view.step(restarts=True):
            pass
    assert view.rows() == [(2,)]
    assert sum(b"needle" in record.key for record in view.logs[STATE]) == 1


@pytest.mark.parametrize("limit", [("_BUFFERED_KEYS_MAX", 5), ("_BUFFERED_BYTES_MAX", 200)])
def test_steps_run_before_the_commit_when_the_buffers_are_full(limit, monkeypatch):
    monkeypatch.setattr(compute_task, *limit)
    view = RunningView("SELECT k, MAX(t) FROM s GROUP BY k", 1)
    for number in range(100):
        view.send("s", 0, {"K": number % 5, "T": f"{number:03}"})
    while view.step(5, only="s"):
        pass
    view.step()
    assert view.waiting[REPARTITION, 0]
    assert sorted(view.rows()) == [(key, f"{95 + key:03}") for key in range(5)]


def test_serialized_write_replaces_what_the_cache_has_read_or_written():
    task = RunningView("SELECT id, x FROM a", 1).tasks[REPARTITION, 0]
    store = task.stores["rows"]
    assert store.get((1,)) is None
    store.put((2,), (20,))
    store.write_serialized([pack((1,)), pack((2,))], [pack((10,)), None], 5)
    store.flush()
    assert (store.read((1,)), store.read((2,))) == (((10,), 5), None)
    assert [record[2:4] for record in task.take_output()] == [(pack((2,)), pack((20,))), (pack((1,)), pack((10,))), (pack((2,)), None)]


def test_sum_of_integers_has_the_digits_of_the_general_sum():
    plan = plan_of("SELECT SUM(x) FROM s", Functions({DIALECT_SETTING: "standard"}))
    (step,) = (step for step in plan.steps if isinstance(step, AggregateStep))
    result, rng = Accumulators(step).result(step.calls[0], None), random.Random(random_seed())
    for total in [0, *(rng.randint(-(10**digits), 10**digits) for digits in range(60))]:
        assert str(result([2, 2, total])) == str(standard_sums.of_exact_values(step.calls[0], [2, total]))
    assert result([2, 0, 0]) is None
