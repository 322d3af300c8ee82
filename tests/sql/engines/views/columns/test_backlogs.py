"""When a reader task uses columns, and what it may hold."""

import json
import math
import random
import subprocess
import sys
from collections import Counter
from decimal import Decimal, localcontext

import numpy as np
import pytest

from odradek.serde.errors import RegistryUnreachable
from odradek.sql.engines.adhoc import json_fields
from odradek.sql.engines.adhoc.read_ahead import open_read_ahead
from odradek.sql.engines.views.columns import routes
from odradek.sql.engines.views.columns.groups import Groups
from odradek.sql.engines.views.columns.states import _double_sums
from odradek.sql.engines.views.reader import COLUMN_RECORDS_MIN
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.user_functions import scalar_function
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams.testing.driver import TopicRecord
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import RunningView
from tests.sql.engines.views.columns.comparison import counted_evidence

needs_json_decoder = pytest.mark.skipif(json_fields._C is None, reason="the JSON decoder is not compiled")
TOTAL = "SELECT COUNT(*) AS n, SUM(x) AS total FROM s"


def total_of(count):
    view = RunningView(TOTAL, partitions=1)
    for number in range(count):
        view.send("s", number, {"X": number}, partition=0)
    return view.rows()


@needs_json_decoder
@pytest.mark.parametrize(("count", "decoded_runs"), [(COLUMN_RECORDS_MIN - 1, 0), (COLUMN_RECORDS_MIN, 1)])
def test_only_a_backlog_moves_in_columns(count, decoded_runs):
    counts = Counter()
    with counted_evidence(counts):
        assert total_of(count) == [(count, sum(range(count)))]
    assert (counts["decoded runs"], counts["aggregated batches"]) == (decoded_runs, decoded_runs)


def test_a_backlog_moves_in_rows_without_numpy_and_pyarrow():
    program = f"""
import sys
sys.modules["numpy"] = sys.modules["pyarrow"] = None
from tests.sql.engines.views.circuits import RunningView
view = RunningView({TOTAL!r}, partitions=1)
for number in range(2_000):
    view.send("s", number, {{"X": 2}}, partition=0)
print(view.rows())
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout == "[(2000, 4000)]\n"


@needs_json_decoder
def test_an_unreadable_record_leaves_only_its_piece_to_rows():
    view, counts = RunningView(TOTAL, partitions=1), Counter()
    for number in range(4_096):
        view.send("s", number, b"{" if number == 1_500 else {"X": 1}, partition=0)
    with counted_evidence(counts):
        assert view.rows() == [(4_095, 4_095)]
    assert counts["decoded runs"] == 3
    assert [failure.message.partition(":")[0] for failure in view.failures] == ["Failed to read offset 1500 of s-0"]


@needs_json_decoder
def test_a_user_function_is_called_once_for_each_row_that_reaches_it():
    calls = []

    @scalar_function
    def noted(value: int) -> int:
        calls.append(value)
        return value

    functions = Functions()
    functions.add(noted)
    view = RunningView("SELECT SUM(NOTED(x)) AS total FROM s WHERE k = 1", partitions=1, functions=functions)
    for number in range(2_000):
        view.send("s", number, {"K": number % 2, "X": number % 4}, partition=0)
    assert view.rows() == [(2_000,)]
    assert calls == [1, 3] * 500


@needs_json_decoder
def test_the_readers_of_a_view_hold_a_bounded_size_together(monkeypatch):
    monkeypatch.setattr(routes, "VIEW_HELD_BYTES_MAX", 3_000 * routes.ITEM_BYTES)
    view = RunningView("SELECT x, COUNT(*) AS n FROM s GROUP BY x", partitions=1)
    held_bytes, held_rows = view.built.view.held_bytes, []
    for partition in range(5):
        view.restart("s", partition)
        records = [TopicRecord("s", partition, offset, 0, None, json.dumps({"X": offset}).encode(), ()) for offset in range(1_000)]
        view.tasks["s", partition].process("s", records)
        held_rows.append(sum(held_bytes.values()) // routes.ITEM_BYTES)
    assert held_rows == [1_000, 2_000, 2_000, 2_000, 2_000]
    for task in view.tasks.values():
        task.close()
    assert held_bytes == {}


@needs_json_decoder
@pytest.mark.parametrize(("second_starts_with", "senders"), [(b"{}", [True, False]), (b"{", [True, True])])
def test_tasks_of_one_transaction_send_one_state_unless_a_doubt_has_to_precede_it(second_starts_with, senders):
    view = RunningView(TOTAL, partitions=1)
    for partition, first in enumerate([b"{}", second_starts_with]):
        view.restart("s", partition)
        view.tasks["s", partition].environment.commit_group = view
        for values in ([first], [b'{"X": 1}'] * 1_000):
            view.tasks["s", partition].process("s", [TopicRecord("s", partition, 0, 0, None, value, ()) for value in values])
        view.tasks["s", partition].take_output()
    sent = []
    for partition in range(2):
        view.tasks["s", partition].flush()
        sent.append(bool(view.tasks["s", partition].take_output()))
    assert sent == senders


def test_sums_of_doubles_have_the_digits_of_exact_sums():
    rng = random.Random(seed := random_seed())
    for _ in range(300):
        exponent = rng.choice((-1_074, -1_000, -130, -60, -10, 0, 70))
        values = [math.ldexp(rng.randint(-(2**53), 2**53) >> rng.randrange(54), exponent + rng.randrange(40)) for _ in range(20)]
        values = [value for value in values if value or exponent > -200]
        numbers = [rng.randrange(3) for _ in values]
        with localcontext(EXACT):
            expected = [
                sum((Decimal(value) for value, own in zip(values, numbers, strict=True) if own == group), Decimal(0)) for group in range(4)
            ]
        sums = _double_sums(np.array(values), Groups(np.array(numbers), np.arange(4)))
        # The pieces always reach up to 1, so tiny values need too many.
        assert (sums is None) if exponent < -200 else list(map(str, sums)) == list(map(str, expected)), f"seed {seed}: {values}"


def test_a_registry_error_is_left_to_the_reader_of_a_persistent_query(monkeypatch):
    def unreachable(schema_id):
        raise RegistryUnreachable("the registry is down")

    engine = MemoryEngine()
    engine.run("CREATE STREAM s (n BIGINT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO')")
    read_ahead = open_read_ahead(engine.catalog.source("S"), None, engine.formats)
    monkeypatch.setattr(engine.registry, "schema", unreachable)
    assert list(read_ahead([TopicRecord("s", 0, 0, 0, None, b"\0\0\0\0\1\2\2", ())])) == []
