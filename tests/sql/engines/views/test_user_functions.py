"""A removal cancels what a user function has added, whatever that function returns by then."""

from itertools import count

import pytest

from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.views.operators import user_aggregate
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.user_functions import aggregate_function, scalar_function, table_function
from tests.sql.engines.maintenance.memory_tables import MaintainedView, MemoryTable, planned, schema_of
from tests.sql.engines.views.circuits import STATE, RunningView, plan_of

POWERS = """
from odradek.sql import aggregate_function, scalar_function
from ._power import POWER

@scalar_function
def raised(value: int) -> int:
    return value**POWER

@aggregate_function
class Powers:
    def initial(self) -> int:
        return 0

    def add(self, state: int, value: int) -> int:
        return state + value**POWER

    def undo(self, state: int, value: int) -> int:
        return state - value**POWER

    def merge(self, left: int, right: int) -> int:
        return left + right
"""
UNREPEATABLE = [
    "SELECT id, ticket(x) AS n FROM a",
    "SELECT ticket(x) % 3 AS n, COUNT(*) AS total FROM a WHERE ticket(id) % 5 > 0 GROUP BY 1",
    "SELECT id, tickets(x) AS n FROM a",
    "SELECT k, drawn(x) AS n FROM a GROUP BY k",
    "SELECT a.id, o.id AS other FROM a JOIN a o ON a.k = o.k AND ticket(a.x + o.x) % 2 = 0",
]


@pytest.fixture
def functions():
    numbers = count()

    @scalar_function
    def ticket(value: int) -> int:
        return next(numbers)

    @scalar_function
    def fails_once(value: int) -> int:
        return value // next(numbers)

    @table_function
    def tickets(value: int) -> list[int]:
        return [next(numbers) for _ in range(1 + next(numbers) % 3)]

    @aggregate_function
    class Drawn:
        def initial(self) -> int:
            return 0

        def add(self, state: int, value: int) -> int:
            return state + 100 // value

        def merge(self, left: int, right: int) -> int:
            return left + right

        def result(self, state: int) -> int:
            return 1_000 * state + next(numbers)

    functions = Functions()
    for function in (ticket, fails_once, tickets, Drawn):
        functions.add(function)
    return functions


def write(view, rows, topic="a"):
    for key, values in rows.items():
        view.send(topic, key, values)
    while view.step(count=2, restarts=view.rng.random() < 0.2):
        pass


@pytest.mark.parametrize("query", UNREPEATABLE)
def test_deleting_all_rows_leaves_no_result_of_a_function_that_is_not_deterministic(query, functions):
    view = RunningView(query, functions=functions)
    for x in (1, 2):
        write(view, {key: {"k": key % 2, "x": x + key % 3} for key in range(6)})
    assert view.rows()
    write(view, dict.fromkeys(range(6)))
    assert (view.rows(), view.warnings()) == ([], [])
    own_steps = {step.number for step in view.plan.steps if step.kind in ("FUNCTION", "AGGREGATE")}
    assert [key for _, key in view.compacted(STATE) if key[0] in own_steps] == []


@pytest.mark.parametrize("query", UNREPEATABLE)
def test_a_view_of_a_source_also_stores_the_results(query, functions, tmp_path):
    schema = schema_of({"id": "BIGINT", "k": "BIGINT", "x": "BIGINT"}, 1)

    def tables(size, x):
        return {"A": MemoryTable(schema, [(key, key % 2, x + key % 3, 0) for key in range(size)])}

    view = MaintainedView(planned(query, {"A": schema}, functions), functions, tmp_path, Limits(), None).recompute(tables(6, 1), 0)
    try:
        view.advance(tables(6, 2), 0)
        assert view.rows()
        view.advance(tables(0, 0), 0)
        assert view.rows() == []
    finally:
        view.maintainer.close()


@pytest.mark.parametrize(("call", "x"), [("fails_once(x)", 1), ("drawn(x)", 0)])
def test_deleting_a_row_ends_its_failure(call, x, functions):
    view = RunningView(f"SELECT {call} AS n FROM a", functions=functions)
    write(view, {1: {"x": x}})
    assert view.warnings() == ["Expressions that failed and became NULL: 1"]
    write(view, {1: None})
    assert view.warnings() == []


def load_powers(folder, power):
    folder.mkdir()
    (folder / "powers.py").write_text(POWERS)
    (folder / "_power.py").write_text(f"POWER = {power}")
    functions = Functions()
    functions.load_folder(folder)
    return functions


@pytest.mark.parametrize(("call", "total"), [("SUM(raised(x))", 3**2 + 4**3), ("powers(x)", 3**3 + 4**3)])
def test_an_edited_function_removes_what_the_old_one_has_added(call, total, tmp_path):
    query = f"SELECT {call} AS total FROM a"
    old = RunningView(query, functions=load_powers(tmp_path / "old", 2))
    write(old, {1: {"x": 2}, 2: {"x": 3}})
    old.built = RunningView(query, functions=load_powers(tmp_path / "new", 3)).built
    for task in list(old.tasks):
        old.restart(*task)
    write(old, {1: {"x": 4}})
    assert old.rows() == [(total,)]


def test_an_aggregate_of_a_stream_stores_no_values(tmp_path):
    view = RunningView("SELECT powers(x) AS total FROM s", partitions=1, functions=load_powers(tmp_path / "functions", 1))
    write(view, {1: {"x": 1}}, "s")
    entry_count = len(view.compacted(STATE))
    write(view, {key: {"x": key} for key in range(2, 11)}, "s")
    assert (view.rows(), len(view.compacted(STATE))) == ([(55,)], entry_count)
    assert "stores: one entry\n" in view.plan.explain()


def test_an_aggregate_without_undo_is_limited_while_its_group_is_large(functions, monkeypatch):
    monkeypatch.setattr(user_aggregate, "COLLECTED_VALUES_MAX", 2)
    view = RunningView("SELECT drawn(x) / 1000 AS n FROM a", functions=functions)
    write(view, {key: {"x": 10} for key in range(3)})
    assert view.warnings() == ["Results that are NULL because their window or group has too many rows: 1"]
    write(view, {0: None})
    assert (view.rows(), view.warnings()) == ([(20,)], [])


def test_a_correlated_aggregate_is_rejected_if_its_missing_groups_would_not_be_null(functions):
    with pytest.raises(SqlError, match="DRAWN in a correlated subquery"):
        plan_of("SELECT (SELECT drawn(x) FROM b WHERE b.k = a.k) FROM a", functions)
