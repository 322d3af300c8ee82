"""When a sink checks its copies for a restore, and what it reports until then. The target and the topics are fakes."""

import asyncio
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from odradek.changes.copy_status import CopyPhase, JobKind, JobState, JobStatus
from odradek.changes.rows import Column, RowType, Table, TableName
from odradek.connect.copying import background_checks, session
from odradek.connect.copying.copies import SinkMemory
from odradek.connect.copying.recent_rows import RecentRows
from odradek.connect.copying.relations import Readiness, Relation
from odradek.connect.copying.shapes import Origin, Shape
from odradek.connect.copying.state import CopyState
from odradek.connect.copying.stored_entries import StoredEntries
from odradek.connect.copying.table_copy import TableCopy
from odradek.connect.copying.withheld import WithheldKeys
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.row_target import StoredCopy
from odradek.connect.tasks.rest import Rested


def shape_of(name, key=("id",)):
    columns = (Column("id", RowType("int", bits=32)), Column("n", RowType("int", bits=32)))
    return Shape(Table(TableName("", name), columns, key), (Origin("id"), Origin("n")))


class Sink:
    """Each copy has recently got the row (1, 1). `rows` is what the target has, and `lookups` lists the tables that were read."""

    def __init__(self, monkeypatch, names):
        self.now_s, self.lookups, self.rows = time.monotonic(), [], dict.fromkeys(names, (1, 1))
        for module in (background_checks, session):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.now_s))
        monkeypatch.setattr(session, "SourceTopics", Mock())
        monkeypatch.setattr(session, "open_relations", lambda *_: SimpleNamespace(by_name={}))
        self.target = SimpleNamespace(
            is_readable=True, is_transactional=False, commit_interval_s=0, location=str, can_find=lambda _: True, find=self._find,
            stored_form=lambda _: None, column_problem=AsyncMock(return_value=""), inspect=AsyncMock(return_value=StoredCopy("", True)),
        )  # fmt: skip
        self.session = session.Session(None, self.target, None, StoredEntries("id", (), AsyncMock()), SinkMemory(), Mock())
        self.session.is_started = True
        self.session.copies.check_log = AsyncMock()
        for name in names:
            self.open(name, shape_of(name), RecentRows()).recent_rows.add([(b"1", (1,), (1, 1))])
        for name in names:
            self.session._checks._times(name)

    def open(self, name, shape, recent_rows):
        relation = Mock(Relation, topic=name, shape=shape, readiness=Readiness.READY, is_backfilling=False, problem="", view_key=None)
        relation.name = name
        state = CopyState("id", name, name, shape, 0, {0: (1, "")}, is_complete=True)
        copy = TableCopy(relation, state, WithheldKeys(), recent_rows, self.target)
        self.session.copies.by_relation[name], self.session.relations.by_name[name] = copy, relation
        asyncio.run(self.session.copies.migrate(copy))
        return copy

    async def _find(self, table, _):
        self.lookups.append(table.name.name)
        if isinstance(row := self.rows[table.name.name], Exception):
            raise row
        return [((1,), row)]

    def pass_time(self, seconds):
        self.now_s += seconds

    def inspect(self, after_s):
        self.pass_time(after_s)
        asyncio.run(self.session.after_rest(Rested(False, None, None), checks_log=False))

    def status(self, name):
        status = self.session.table_statuses()[name]
        return status.phase, status.problem.partition(",")[0]


def test_restore_is_noticed_during_the_repair_of_another_table(monkeypatch):
    sink = Sink(monkeypatch, ["items"])
    sink.session._job, sink.rows["items"] = Mock(), (1, 0)
    sink.inspect(after_s=10)
    assert sink.status("items")[0] is CopyPhase.DIFFERS


def test_inspections_catch_up_after_a_slow_round(monkeypatch):
    names = [f"t{number}" for number in range(40)]
    sink = Sink(monkeypatch, names)
    sink.inspect(after_s=10.2)
    assert sink.target.inspect.await_count == 20
    sink.inspect(after_s=3_600)
    assert sink.target.inspect.await_count == 20 + len(names)
    assert set(sink.lookups) == set(names)


def test_copy_has_a_warning_while_its_check_is_overdue(monkeypatch):
    sink = Sink(monkeypatch, ["items"])
    sink.pass_time(45)
    assert sink.status("items") == (CopyPhase.STREAMING, "")
    sink.pass_time(10)
    assert sink.status("items") == (CopyPhase.STREAMING, "its check for a restore is overdue")
    sink.inspect(after_s=0)
    assert sink.status("items") == (CopyPhase.STREAMING, "")


def test_finding_gives_the_other_copies_a_warning_and_an_early_check(monkeypatch):
    sink = Sink(monkeypatch, ["orders", "items"])
    sink.inspect(after_s=10)
    sink.rows["orders"] = (1, 0)
    sink.session._checks._times("orders").quick_s -= 60
    sink.inspect(after_s=1)
    assert sink.status("items") == (CopyPhase.STREAMING, "its check for a restore is pending")
    sink.inspect(after_s=1)
    assert sink.status("items") == (CopyPhase.STREAMING, "")


def test_failed_lookup_is_retried_soon_but_not_during_a_job(monkeypatch):
    sink = Sink(monkeypatch, ["items"])
    sink.rows["items"] = ConnectError("no such index")
    sink.inspect(after_s=10)
    sink.session._job, sink.rows["items"] = Mock(), (1, 0)
    sink.inspect(after_s=45)
    assert "fails to find its recent rows" in sink.session.table_statuses()["items"].problem
    sink.session._job = None
    sink.inspect(after_s=30)
    assert sink.status("items")[0] is CopyPhase.DIFFERS


@pytest.mark.parametrize(("started_after_s", "phase"), [(-1, CopyPhase.DIFFERS), (1, CopyPhase.STREAMING)])
def test_comparison_clears_only_a_finding_from_before_its_start(monkeypatch, started_after_s, phase):
    sink = Sink(monkeypatch, ["items"])
    sink.rows["items"] = (1, 0)
    sink.inspect(after_s=10)
    status = JobStatus("", JobKind.VERIFY, JobState.DONE)
    job = SimpleNamespace(status=status, remaining={"items": (0, 0)}, started_s={"items": sink.now_s + started_after_s})
    asyncio.run(sink.session._checks.on_job_end(job))
    assert sink.status("items")[0] is phase


def test_former_field_is_removed_only_with_the_extra_rows_that_a_repair_has_kept(monkeypatch):
    sink = Sink(monkeypatch, ["items"])
    copy, sink.target.write = sink.session.copies.by_relation["items"], AsyncMock(return_value=())
    copy.state.former_fields = ("price",)
    copy.on_repaired(has_foreign_rows=True)
    for change in ((b"1", (1,), (1, 2)), (b"", (900,), None)):
        asyncio.run(copy.write([change]))
    assert [call.args[0].former_fields for call in sink.target.write.await_args_list] == [(), ("price",)]


def test_sample_is_dropped_if_another_task_has_changed_the_key(monkeypatch):
    sink = Sink(monkeypatch, ["items"])
    recent_rows = sink.session.copies.by_relation["items"].recent_rows
    assert sink.open("items", shape_of("items"), recent_rows).recent_rows.changes
    assert sink.open("items", shape_of("items", key=("id", "n")), recent_rows).recent_rows.changes == []
