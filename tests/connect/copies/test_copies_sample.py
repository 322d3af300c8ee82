"""A fixed sample of the comparison of copies, and its verdicts. `make copies` runs it at full size, also on MySQL."""

import pytest

from odradek.services.core.completeness import Cause
from tests.connect.copies.columns import INT
from tests.connect.copies.comparison import compare
from tests.connect.copies.history import History, Step
from tests.connect.copies.readers import Reading
from tests.connect.copies.verdicts import Oracle
from tests.support.database_server import missing_reason


def history(kinds, record_format="JSON", *, has_repair=False):
    steps = tuple(Step(kind, seed, is_read_late=False) for seed, kind in enumerate(kinds.split()))
    return History(0, "postgres", record_format, has_repair, 3, sends_truncates=True, compatibility="BACKWARD", steps=steps)


@pytest.mark.timeout(900)
def test_copies_equal_their_table_or_report_that_they_do_not():
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    histories = [
        history("start truncate write add-default", "AVRO", has_repair=True),
        history("start rename-column write"),
        history("retention"),
        history("start swap write"),
    ]
    outcomes = [[one.outcome for one in result.verdicts] for result in compare(histories, is_verbose=True)]
    assert outcomes == [["equal"] * 5, *[["reported"] * 4] * 3]


@pytest.mark.parametrize(
    ("kinds", "facts", "value", "messages", "verdict"),
    [
        ("gap", ["no repair"], 2, ["stale"], ("reported", True)),
        ("gap", [], 2, ["stale"], ("reported", False)),
        ("gap", ["no repair"], 2, [Cause.EXPIRING.message("items")], ("silent", False)),
        ("swap", ["no repair"], 2, [], ("silent", False)),
        ("write", ["no repair"], 1, ["stale"], ("false alarm", False)),
        ("write", ["no repair"], 2, ["stale"], ("reported", False)),
    ],
)
def test_verdict_accepts_only_listed_differences(kinds, facts, value, messages, verdict):
    oracle = Oracle(history(kinds), [{"id": 1}], {"id": INT}, set(facts))
    oracle.event_rows = [{"id": 2}]
    found = oracle.judge("view", Reading([{"id": value}], messages))
    assert (found.outcome, found.is_accepted) == verdict
