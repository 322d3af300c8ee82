"""Records with a persistent query's offsets that it has skipped a record or a value. This outlasts the processing log's entry.

The mark identifies the query's definition, so it ends when the query is replaced. A view counts its failures itself.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.server.state import Deployment
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata

MARK_NAME: Final = "sql:failed"
# The same mark under this name shows that a window or a join has dropped a late record.
LATE_MARK_NAME: Final = "sql:late"


class FailureMark(NamedTuple):
    group: str
    value: int

    def is_in(self, offset_metadata: Iterable[str]) -> bool:
        return any(decode_offset_metadata(text)[1].get(MARK_NAME) == self.value for text in offset_metadata)


def failure_mark(deployment: Deployment) -> FailureMark | None:
    if isinstance(deployment.query.plan, ViewQueryPlan):
        return None
    # An edited statement of a headless server keeps its number.
    definition = f"{deployment.record.number} {deployment.record.statement}"
    return FailureMark(deployment.application_id, zlib.crc32(definition.encode(errors="replace")))
