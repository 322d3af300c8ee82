"""A row that exceeds a record stays exact inside a view. Only a result row of that size is omitted."""

import random

import pytest

from odradek.sql.engines.views.large_entries import PIECE_BYTES, LargeEntries, restore
from odradek.sql.engines.views.operators.base import chunks
from odradek.sql.engines.views.record_limits import DEFAULT_BYTES_MAX
from odradek.sql.errors import FormatError
from odradek.sql.language.formats.codecs import Formats
from odradek.streams.stores.backend import MemoryBackend
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import STATE, RunningView

LARGE = "x" * 1_200_000
WARNING = "Rows that are too large for a record and are missing from the view: 1"


def rows_after_restarts(view):
    while view.step(count=7, restarts=True):
        pass
    written = (one for topic, records in view.logs.items() if topic not in view.plan.topics for one in records)
    assert max(len(one.key) + len(one.value or b"") for one in written) <= DEFAULT_BYTES_MAX
    return sorted(view.rows())


@pytest.mark.parametrize(
    "query",
    [
        "SELECT a.id, LEN(a.t) FROM a JOIN a other ON a.t = other.t",
        "SELECT MIN(id), LEN(t) FROM a GROUP BY t",
        "SELECT k, LEN(MAX(t)) FROM a GROUP BY k",
        "SELECT id, LEN(t) FROM (SELECT id, t FROM a ORDER BY t LIMIT 5) first",
    ],
)
def test_result_is_exact_when_only_internal_rows_are_large(query):
    view = RunningView(query)
    view.send("a", 1, {"k": 1, "t": LARGE})
    view.send("a", 2, {"k": 2, "t": "small"})
    assert (rows_after_restarts(view), view.warnings()) == ([(1, len(LARGE)), (2, 5)], [])
    view.send("a", 1, {"k": 1, "t": "tiny"})
    assert rows_after_restarts(view) == [(1, 4), (2, 5)]
    assert sum(map(len, view.compacted(STATE).values())) < 1_000


@pytest.mark.parametrize("query", ["SELECT t, id FROM a", "SELECT t, MIN(id) FROM a GROUP BY t", "SELECT t, k FROM a"])
@pytest.mark.parametrize(("correction", "corrected"), [(None, []), ({"k": 1, "t": "c"}, [("c", 1)])])
def test_oversized_result_row_is_omitted_with_a_warning_until_it_is_gone(query, correction, corrected):
    view = RunningView(query)
    view.send("a", 1, {"k": 1, "t": "a"})
    view.rows()
    view.send("a", 2, {"k": 2, "t": "b"})
    for text in (LARGE, LARGE + "y"):
        view.send("a", 1, {"k": 1, "t": text})
        assert (rows_after_restarts(view), view.warnings()) == ([("b", 2)], [WARNING])
    view.send("a", 1, correction)
    assert (rows_after_restarts(view), view.warnings()) == ([("b", 2), *corrected], [])


@pytest.mark.parametrize("query", ["SELECT t, id FROM a", "SELECT t, MIN(id) FROM a GROUP BY t", "SELECT t, k FROM a"])
@pytest.mark.parametrize(("correction", "corrected"), [(None, []), ({"k": 1, "t": "c"}, [("c", 1)])])
def test_row_that_cannot_be_serialized_has_a_warning_until_it_is_gone(query, correction, corrected, monkeypatch):
    open_writer = Formats.writer

    def open_choosy_writer(*arguments):
        write = open_writer(*arguments)

        def write_unless_odd(row):
            if "odd" in row:
                raise FormatError("the format has no such value")
            return write(row)

        return write_unless_odd

    monkeypatch.setattr(Formats, "writer", open_choosy_writer)
    view = RunningView(query)
    view.send("a", 1, {"k": 1, "t": "odd"})
    view.send("a", 2, {"k": 2, "t": "b"})
    while view.step(count=7, restarts=True):
        pass
    assert view.warnings() == ["Changes that cannot be serialized and are missing from the view's topic: 1"]
    view.send("a", 1, correction)
    assert (rows_after_restarts(view), view.warnings()) == ([("b", 2), *corrected], [])


def test_large_entries_are_restored_from_a_partly_compacted_changelog():
    rng = random.Random(random_seed())
    for _ in range(30):
        active, restored, expected, log = MemoryBackend(), MemoryBackend(), {}, []
        for _ in range(12):
            key = rng.choice([b"a", b"b" * 150_000])
            expected[key] = rng.choice([None, b"small", rng.randbytes(rng.randrange(300_000))])
            log += LargeEntries(active, 100_000).records({key: expected[key]})
        latest = {key: offset for offset, (key, _) in enumerate(log)}
        kept = [record for offset, record in enumerate(log) if offset == latest[record[0]] or rng.random() < 0.7]
        for batch in chunks(kept, rng.randint(1, 9)):
            restore(restored, batch)
        assert PIECE_BYTES not in [len(value) for backend in (active, restored) for _, value in backend.scan(b"\xff", None, 100)]
        assert {key: restored.get(key) for key in expected} == expected
