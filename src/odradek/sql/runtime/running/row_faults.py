"""Remembers the faults that belong to the rows which reads have received.

A task commits its faults together with its rows. A read checks the current faults before and after it, which misses two cases:

- A fault starts and ends during the read, which has received the wrong rows in between.
- Another server returns the rows of a commit whose offsets the group coordinator does not show yet.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final, final

from odradek.client import TopicPartition
from odradek.sql.engines.streaming.republishing import MARK_NAME
from odradek.sql.engines.unread_spans import SPAN_PREFIX
from odradek.sql.engines.views.problems import error_counts
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.server.failure_marks import LATE_MARK_NAME, LOST_MARK_NAME
from odradek.sql.runtime.server.state import Deployment

# The values of each task's offset metadata, by its input partitions.
type TaskValues = Mapping[TopicPartition, dict[str, int]]

_QUERY_FAULTS: Final = (MARK_NAME, LOST_MARK_NAME, LATE_MARK_NAME, SPAN_PREFIX)


@final
class RowFaults:
    """Its times are those of the event loop. It has at most one entry for each input partition of a query."""

    def __init__(self, deployment: Deployment) -> None:
        self._plan = deployment.query.plan
        self._now_s = asyncio.get_running_loop().time
        self._noted: dict[TopicPartition, tuple[float, dict[str, int]]] = {}

    def select(self, tasks: TaskValues) -> TaskValues:
        """Return the values of the tasks that have a fault."""
        return {partition: values for partition, values in tasks.items() if self._has_fault(values)}

    def note(self, tasks: TaskValues) -> None:
        """Rows with these values have been readable until now."""
        for partition, values in self.select(tasks).items():
            self._noted[partition] = self._now_s(), values

    def since(self, start_s: float) -> TaskValues:
        """Return the values with a fault that a read can have met since that time."""
        return {partition: values for partition, (noted_s, values) in self._noted.items() if noted_s >= start_s}

    def _has_fault(self, values: Mapping[str, int]) -> bool:
        if isinstance(self._plan, ViewQueryPlan):
            return any(count > 0 for count in error_counts(values, self._plan.topics).values())
        return any(name.startswith(_QUERY_FAULTS) for name in values)
