"""Counts the statements, waits and rejections of one server, for Prometheus."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal, TypeAlias, final, get_args

from odradek.base.histogram import Histogram
from odradek.base.prometheus import COUNTER, HISTOGRAM, Family, Metric
from odradek.sql.runtime.server.errors import Interrupted, TooManyPushQueries, TooManyQueries

Outcome: TypeAlias = Literal["succeeded", "failed", "cancelled", "rejected"]
# The limits that reject a query or a connection.
Limit: TypeAlias = Literal["push_queries", "pull_rate", "queue_size", "queue_timeout", "idle_results", "connections", "subscriptions"]

PROTOCOLS: Final = ("postgres", "http")
STATEMENTS: Final = Metric("odradek_sql_statements_total", ("protocol", "outcome"), "The statements that have ended.", COUNTER)
STATEMENT_DURATION: Final = Metric(
    "odradek_sql_statement_duration_seconds",
    ("protocol",),
    "The time from a statement's arrival to its last row, except for push queries.",
    HISTOGRAM,
)
QUEUE_WAIT: Final = Metric("odradek_sql_queue_wait_seconds", (), "The time that queries have spent in the queue.", HISTOGRAM)
REJECTIONS: Final = Metric("odradek_sql_rejections_total", ("limit",), "The queries and connections that a limit has ended.", COUNTER)
_BOUNDS_S: Final = (0.0001, 0.0005, 0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300)


def outcome_of(error: BaseException | None) -> Outcome:
    if error is None:
        return "succeeded"
    if isinstance(error, TooManyQueries | TooManyPushQueries):
        return "rejected"
    if isinstance(error, Interrupted):
        return "cancelled"
    return "failed"


@final
class StatementCounts:
    """The statements of one protocol."""

    def __init__(self) -> None:
        self.by_outcome: dict[Outcome, int] = dict.fromkeys(get_args(Outcome), 0)
        self.durations = Histogram(_BOUNDS_S)

    def add(self, outcome: Outcome, duration_s: float | None) -> None:
        self.by_outcome[outcome] += 1
        if duration_s is not None:
            self.durations.observe(duration_s)


@final
class QueryMetrics:
    def __init__(self) -> None:
        self.statements = {protocol: StatementCounts() for protocol in PROTOCOLS}
        self.queue_waits = Histogram(_BOUNDS_S)
        self.rejections: dict[Limit, int] = dict.fromkeys(get_args(Limit), 0)

    def families(self) -> Iterator[Family]:
        statements = self.statements.items()
        yield STATEMENTS, [([protocol, outcome], count) for protocol, counts in statements for outcome, count in counts.by_outcome.items()]
        yield STATEMENT_DURATION, [sample for protocol, counts in statements for sample in counts.durations.samples([protocol])]
        yield QUEUE_WAIT, self.queue_waits.samples([])
        yield REJECTIONS, [([limit], count) for limit, count in self.rejections.items()]
