"""Records with a persistent query's offsets that it has skipped a record or a value. This outlasts the processing log's entry.

A replacement keeps the offsets and the rows, so a mark outlasts it too. The exception is a failure in a value that a table computes
from its state: a replacement writes those rows again, so their mark identifies the definition. A view counts its failures itself.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.streaming.republishing import MARK_NAME, awaits_repair, can_republish
from odradek.sql.language.catalog.plan import Aggregate, Filter, Project, Read, Step, Write
from odradek.sql.language.catalog.skips import SkipSubject
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.server.state import Deployment
from odradek.sql.sqlstates import OUT_OF_RANGE

# The mark of `MARK_NAME` under this name shows that a window or a join has dropped a late record.
LATE_MARK_NAME: Final = "sql:late"
# The same mark under this name shows a failure that no replacement repairs.
LOST_MARK_NAME: Final = "sql:lost"


class FailureMark(NamedTuple):
    group: str
    value: int
    # Whether a replacement writes the rows again.
    is_rewritten: bool

    def is_in(self, committed: Iterable[Mapping[str, int]]) -> bool:
        """`committed` has the values of each partition's offset metadata."""
        for values in committed:
            if LOST_MARK_NAME in values or (MARK_NAME in values and (values[MARK_NAME] == self.value or not self.is_rewritten)):
                return True
        return False

    def awaits_repair(self, committed: Iterable[Mapping[str, int]]) -> bool:
        return any(awaits_repair(values, self.value) for values in committed)


def failure_mark(deployment: Deployment) -> FailureMark | None:
    if isinstance(deployment.query.plan, ViewQueryPlan):
        return None
    # An edited statement of a headless server keeps its number.
    definition = f"{deployment.record.number} {deployment.record.statement}"
    value = zlib.crc32(definition.encode(errors="replace"))
    return FailureMark(deployment.application_id, value, can_republish(deployment.query.plan.root))


def is_repairable(failure: ProcessingFailure, root: Step) -> bool:
    """Whether a replacement computes the affected row again, because the failure has not changed the state of a table."""
    if not root.shape.is_table or failure.kind == "deserialization" or failure.record is not None:
        return False
    if failure.kind != "record":
        return True
    step = root
    while isinstance(step, Write | Project | Filter):
        if step.id == failure.step:
            return True
        step = step.input
    # Unlike its arguments, the result of an aggregate fails without a row.
    is_overflow = not failure.row and failure.sqlstate == OUT_OF_RANGE
    return is_overflow and isinstance(step, Aggregate) and step.id == failure.step


def span_readers(deployment: Deployment) -> dict[str, SkipSubject]:
    """The inputs of a query by the names that its spans have for them. A replacement has the same inputs."""
    sources = [step.source for step in deployment.query.plan.root.walk() if isinstance(step, Read)]
    subjects = sorted({subject for source in sources if (subject := source.skip_subject) is not None})
    return {str(index): subject for index, subject in enumerate(subjects)}
