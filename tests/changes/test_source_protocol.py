"""The pure parts of the protocol between a CDC source and its readers."""

import pytest

from odradek.changes.catalog import (
    CatalogColumn,
    CatalogTable,
    TableStatus,
)
from odradek.changes.readability import (
    Action,
    Condition,
    Reader,
    SourceReport,
    TableReport,
    action_of,
    decide,
    report_for_events,
)
from odradek.changes.source_state import MARKS_MAX, Mark, SourceState, TableFacts
from odradek.client.admin.core.offset_calls import Committed
from odradek.services.upstream.source_groups.offsets import status_record

NOW_MS = 1_800_000_000_000


def source(*, silence_s=0, staleness_s=0, has_failed=False):
    complete_ms = None if staleness_s is None else NOW_MS - 1_000 * staleness_s
    return SourceReport("app", NOW_MS - 1_000 * silence_s, complete_ms, has_failed)


def view(staleness_s, limit_ms=10_000):
    return Reader(limit_ms, name="The view V", complete_ms=NOW_MS - 1_000 * staleness_s)


@pytest.mark.parametrize(
    ("condition", "report", "reader", "action", "text"),
    [
        (Condition.EQUAL, source(staleness_s=10), Reader(10_000), Action.READ, ""),
        (Condition.EQUAL, source(staleness_s=11), Reader(10_000), Action.FAIL, "is behind its database"),
        (Condition.EQUAL, source(staleness_s=None), Reader(10_000), Action.FAIL, "is behind its database"),
        (Condition.EQUAL, source(staleness_s=11, silence_s=11), Reader(10_000), Action.FAIL, "stopped or disconnected"),
        (Condition.EQUAL, source(staleness_s=31), Reader(60_000), Action.WARN, "is behind its database"),
        (Condition.EQUAL, source(has_failed=True), Reader(10_000), Action.WARN, "has failed"),
        (Condition.EQUAL, None, Reader(10_000), Action.FAIL, "has not reported"),
        (Condition.EQUAL, None, Reader(), Action.READ, ""),
        (Condition.EQUAL, source(staleness_s=6), view(10), Action.READ, ""),
        (Condition.EQUAL, source(staleness_s=6), view(11), Action.WAIT, "The view V is paused or behind"),
        (Condition.EQUAL, source(), view(31, 60_000), Action.WARN, "The view V is more than 30 s behind"),
        (Condition.EQUAL, source(staleness_s=11), view(11), Action.FAIL, "is behind its database"),
        (Condition.SETTLING, source(staleness_s=None), view(99), Action.WAIT, "why"),
        (Condition.SETTLING, source(silence_s=11, has_failed=True), Reader(10_000), Action.FAIL, "has failed"),
        (Condition.DOUBTFUL, source(), Reader(), Action.WARN, "why"),
        (Condition.DIFFERENT, source(), Reader(), Action.FAIL, "why"),
        (Condition.DIFFERENT, source(), Reader(only_warns=True), Action.WARN, "why"),
    ],
)
def test_decision(condition, report, reader, action, text):
    verdicts = decide(TableReport("app.public.t", condition, "why"), report, reader, NOW_MS)
    assert action_of(verdicts) is action
    assert not verdicts or text in verdicts[-1].text


def test_progress_is_that_of_the_newest_mark_that_the_same_connection_has_passed():
    state = SourceState(NOW_MS)
    marks = [Mark(1, (position,), NOW_MS + position) for position in (10, 20, 30)]
    for mark in marks:
        state.on_sampled(mark)
    assert [state.on_streamed(1, (9,)), state.on_streamed(1, (25,)), state.on_streamed(2, (99,))] == [None, marks[1], None]
    assert (state.has_marks, state.progress.complete_ms) == (False, None)


def test_a_source_that_is_far_behind_keeps_its_oldest_and_newest_marks():
    state, last = SourceState(0), 10 * MARKS_MAX
    for position in range(last + 1):
        state.on_sampled(Mark(1, (position,), position))
    assert [state.on_streamed(1, (position,)).time_ms for position in (0, last)] == [0, last]


def test_progress_moves_back_only_from_the_future():
    state = SourceState(NOW_MS)
    seen = []
    for time_ms in (NOW_MS + 3_600_000, NOW_MS, NOW_MS - 1):
        state.on_delivered("0/1", time_ms)
        seen.append(state.progress.complete_ms)
    assert seen == [NOW_MS + 3_600_000, NOW_MS, NOW_MS]


def test_a_table_is_ready_only_while_its_source_is_settled():
    state, table = SourceState(NOW_MS), TableFacts(TableStatus.READY)
    assert state.table_status(table)[0] == "catching_up"
    state.on_caught_up("0/1", NOW_MS)
    variants = [table, table._replace(repair_reason="x"), table._replace(obstacle="x"), TableFacts(None, repair_reason="x")]
    assert [state.table_status(facts)[0] for facts in variants] == ["ready", "repairing", "blocked", "snapshotting"]
    state.on_unsettled()
    assert state.table_status(table)[0] == "catching_up"


@pytest.mark.parametrize(
    ("offset", "reason", "condition"),
    [
        (2**52 + 1, "any text", Condition.DOUBTFUL),
        (2**52 + 2, "the connector app has lost rows", Condition.DIFFERENT),
        (0, "the connector app has failed", Condition.DOUBTFUL),
        (0, "it is being repaired", Condition.DIFFERENT),
    ],
)
def test_the_text_of_a_status_counts_only_if_release_0_4_has_written_it(offset, reason, condition):
    assert report_for_events(status_record("app.t", Committed(offset, None, reason)), includes_routine=False).condition is condition


@pytest.mark.parametrize(
    ("status", "fields", "of_sink", "of_streams"),
    [
        (TableStatus.READY, {}, Condition.EQUAL, Condition.EQUAL),
        (TableStatus.READY, {"unpublished": ("gift",)}, Condition.DOUBTFUL, Condition.DOUBTFUL),
        (TableStatus.CATCHING_UP, {}, Condition.SETTLING, Condition.EQUAL),
        (TableStatus.REPAIRING, {}, Condition.SETTLING, Condition.SETTLING),
        (TableStatus.REPAIRING, {"filling": ("gift",)}, Condition.SETTLING, Condition.EQUAL),
        (TableStatus.BLOCKED, {"filling": ("gift",)}, Condition.DIFFERENT, Condition.DIFFERENT),
        (TableStatus.DROPPED, {}, Condition.DOUBTFUL, Condition.DOUBTFUL),
    ],
)
def test_report_for_a_reader_of_events(status, fields, of_sink, of_streams):
    table = CatalogTable("public", "t", "app.public.t", status, columns=(CatalogColumn("gift", "gift", "int"),), **fields)
    assert [report_for_events(table, includes_routine=flag).condition for flag in (True, False)] == [of_sink, of_streams]


def test_table_is_ahead_until_a_mark_after_its_query_is_delivered():
    state = SourceState(NOW_MS)
    state.on_reselected("public.t", NOW_MS)
    state.on_caught_up("0/1", NOW_MS)
    assert state.tables_ahead == {"public.t"}
    assert state.table_status(TableFacts(TableStatus.READY, is_ahead=True))[0] is TableStatus.CATCHING_UP
    state.on_delivered("0/2", NOW_MS + 1)
    assert state.tables_ahead == set()


def test_reselected_table_does_not_wait_for_a_clock_that_was_set_back():
    state, earlier_ms = SourceState(NOW_MS), NOW_MS - 7_200_000
    state.on_reselected("public.t", NOW_MS)
    state.on_polled(earlier_ms, is_snapshotting=False)
    state.on_reselected("public.u", earlier_ms)
    state.on_delivered("0/1", NOW_MS + 1)
    assert state.tables_ahead == {"public.t", "public.u"}
    state.on_delivered("0/2", earlier_ms + 1)
    assert state.tables_ahead == set()
