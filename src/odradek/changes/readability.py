"""Decides whether a reader of a captured table reads, waits, warns or fails. SQL, Iceberg tables and sinks all use `decide`.

It depends only on the typed fields of the reports, never on a text. *Staleness* is the age of the oldest commit that a reader may lack.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from datetime import UTC, datetime
from enum import Enum, IntEnum, auto
from typing import Final, NamedTuple

from odradek.changes.catalog import Catalog, CatalogTable, SourcePhase, TableStatus

# Every reader is warned of a higher staleness. It is longer than a restart or a rebalance of the source's task.
STALENESS_WARNING_MS: Final = 30_000
# A source that has not polled for this long counts as stopped rather than behind.
_STOPPED_MS: Final = 7_000
# A shorter snapshot of a source without a catalog would mostly be reported after its end.
_LONG_SNAPSHOT_MS: Final = 5_000


class Action(IntEnum):
    """In the order of precedence. A reader that has waited long enough fails."""

    READ = auto()
    WARN = auto()
    WAIT = auto()
    FAIL = auto()


class Subject(Enum):
    TABLE = auto()
    SOURCE = auto()
    READER = auto()


class Condition(Enum):
    """How a topic compares with its table, apart from staleness."""

    EQUAL = auto()
    # It may still be equal.
    DOUBTFUL = auto()
    # It becomes equal without an operator.
    SETTLING = auto()
    DIFFERENT = auto()


_TABLE_ACTIONS: Final = {Condition.DOUBTFUL: Action.WARN, Condition.SETTLING: Action.WAIT, Condition.DIFFERENT: Action.FAIL}


class TableReport(NamedTuple):
    topic: str
    condition: Condition = Condition.EQUAL
    explanation: str = ""


class SourceReport(NamedTuple):
    """See `CatalogProgress`."""

    connector: str
    polled_ms: int
    complete_ms: int | None
    has_failed: bool = False
    # Only for a source without a catalog: when it started the snapshot that it is still reading.
    snapshot_since_ms: int | None = None


class Reader(NamedTuple):
    staleness_limit_ms: int | None = None
    # A sink or an Iceberg table has to keep applying changes to become right again, so it only warns.
    only_warns: bool = False
    # For a view: its name at the start of a sentence, and the time up to which it has the database's commits.
    name: str = ""
    complete_ms: int | None = None


class Verdict(NamedTuple):
    """The text stays the same while the situation lasts, so that a reader can store it or log it once."""

    action: Action
    subject: Subject
    text: str


def decide(table: TableReport, source: SourceReport | None, reader: Reader, now_ms: int) -> list[Verdict]:
    """Return what stands against reading. `source` is None if no source has reported on the topic."""
    verdicts = []
    if table.condition is not Condition.EQUAL:
        verdicts.append(Verdict(_TABLE_ACTIONS[table.condition], Subject.TABLE, table.explanation))
    of_source = _source_verdict(table, source, reader.staleness_limit_ms, now_ms)
    if of_source is not None:
        verdicts.append(of_source)
    of_reader = _reader_verdict(reader, now_ms)
    # A view is at least as stale as its source.
    if of_reader is not None and of_reader.action > action_of(verdicts):
        verdicts.append(of_reader)
    if reader.only_warns:
        return [verdict._replace(action=Action.WARN) for verdict in verdicts]
    return verdicts


def action_of(verdicts: Iterable[Verdict]) -> Action:
    return max((verdict.action for verdict in verdicts), default=Action.READ)


def _source_verdict(table: TableReport, source: SourceReport | None, limit_ms: int | None, now_ms: int) -> Verdict | None:
    topic, is_settling = table.topic, table.condition is Condition.SETTLING
    if source is None:
        if limit_ms is None:
            return None
        text = f"The source of the topic {topic} has not reported its progress. Check that its connector runs on release 0.7.0 or later."
        return Verdict(Action.WAIT if is_settling else Action.FAIL, Subject.SOURCE, text)
    remedy = f"Run `odradek connect status {source.connector}`."
    if source.snapshot_since_ms is not None and (limit_ms is not None or now_ms - source.snapshot_since_ms > _LONG_SNAPSHOT_MS):
        text = f"The topic {topic} lacks rows until the connector {source.connector} finishes its snapshot. {remedy}"
        return Verdict(Action.WAIT, Subject.SOURCE, text)
    # The staleness of a table that is not complete yet is not worth reporting, as long as its source is at work.
    complete_ms = source.polled_ms if is_settling else source.complete_ms
    is_over_limit = limit_ms is not None and _is_older(complete_ms, limit_ms, now_ms)
    if not (is_over_limit or source.has_failed or _is_older(complete_ms, STALENESS_WARNING_MS, now_ms)):
        return None
    text = f"The topic {topic} may be stale: the connector {source.connector} {_situation(source, now_ms)}."
    if limit_ms is not None and is_over_limit:
        text = f"{text} The delay is longer than the limit of {limit_ms / 1_000:g} s. {remedy}"
        return Verdict(Action.WAIT if is_settling and not source.has_failed else Action.FAIL, Subject.SOURCE, text)
    return Verdict(Action.WARN, Subject.SOURCE, f"{text} {remedy}")


def _situation(source: SourceReport, now_ms: int) -> str:
    if source.has_failed:
        return "has failed"
    if now_ms - source.polled_ms <= _STOPPED_MS:
        return "is behind its database"
    since = datetime.fromtimestamp(source.polled_ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    return f"has been stopped or disconnected since {since}"


def _reader_verdict(reader: Reader, now_ms: int) -> Verdict | None:
    if reader.complete_ms is None:
        return None
    limit_ms = reader.staleness_limit_ms
    if limit_ms is not None and _is_older(reader.complete_ms, limit_ms, now_ms):
        text = f"{reader.name} is paused or behind for longer than its source's limit of {limit_ms / 1_000:g} s. Resume or refresh it."
        return Verdict(Action.WAIT, Subject.READER, text)
    if _is_older(reader.complete_ms, STALENESS_WARNING_MS, now_ms):
        return Verdict(Action.WARN, Subject.READER, f"{reader.name} is more than {STALENESS_WARNING_MS / 1_000:g} s behind its database.")
    return None


def _is_older(time_ms: int | None, age_ms: int, now_ms: int) -> bool:
    return time_ms is None or now_ms - time_ms > age_ms


def source_report(catalog: Catalog) -> SourceReport | None:
    source, progress = catalog.source, catalog.progress
    if source is None or progress is None:
        return None
    return SourceReport(source.connector, progress.polled_ms, progress.complete_ms, has_failed=progress.phase is SourcePhase.FAILED)


def table_condition(table: CatalogTable | None, used: Collection[str] | None = None) -> Condition:
    """For a reader of the `used` columns, as in `offsets_for`. A table that its source has not listed counts as different."""
    if table is None:
        return Condition.DIFFERENT
    if table.offsets_for(used) is not None:
        return Condition.EQUAL
    return Condition.SETTLING if table.is_settling else Condition.DIFFERENT


def report_for_events(table: CatalogTable, *, includes_routine: bool) -> TableReport:
    """For a reader that knows only the events. Catching up after a restart and a fill are *routine*: no row is missing meanwhile."""
    is_routine = table.status is TableStatus.CATCHING_UP or (table.status is TableStatus.REPAIRING and bool(table.filling))
    condition = Condition.EQUAL if is_routine and not includes_routine else table_condition(table)
    if table.status is TableStatus.DROPPED or (table.status is TableStatus.READY and table.problem):
        condition = Condition.DOUBTFUL
    if condition is not Condition.EQUAL:
        return TableReport(table.topic, condition, difference_warning(table.topic, table.problem.rstrip(".;")))
    if table.unpublished:
        remedy = "The source is publishing them again, unless it has PUBLISH_DEFAULTS = FALSE"
        reason = f"older rows lack the default of {', '.join(table.unpublished)} so far. {remedy}"
        return TableReport(table.topic, Condition.DOUBTFUL, difference_warning(table.topic, reason))
    return TableReport(table.topic)


def is_in_commit_order(table: CatalogTable | None, used: Collection[str]) -> bool:
    """Whether the `used` columns now change only through the database's transactions, so that a view can start to follow those."""
    return table is not None and not table.is_retried and table_condition(table, used) is not Condition.SETTLING


def difference_warning(topic: str, reason: str) -> str:
    return f"The topic {topic} may differ from its source table, because {reason}. See the source connector's status."
