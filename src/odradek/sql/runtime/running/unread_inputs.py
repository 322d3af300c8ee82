"""The unreadable records of a persistent query other than a view. `ViewProgress` has those of a view."""

from __future__ import annotations

from collections.abc import Mapping
from typing import final

from odradek.client import TopicPartition
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.unread_spans import OpenSpan, SkipControl, SpanWriter, open_spans
from odradek.sql.runtime.server.failure_marks import span_readers
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment


@final
class UnreadInputs:
    """A replacement of the query does not read its records again, so the spans outlast it."""

    def __init__(self, services: Services, deployment: Deployment, control: SkipControl) -> None:
        self._services, self._control = services, control
        self._subjects = span_readers(deployment)
        self._committed: Mapping[TopicPartition, Mapping[str, int]] = {}

    def note(self, failure: ProcessingFailure) -> bool:
        """Add a failure to its task's spans, and return whether it belongs there. The task's thread calls this."""
        if (record := failure.record) is None:
            return False
        values = self._control.metadata.get(TopicPartition(record.topic, record.partition))
        readers = [reader for reader, subject in self._subjects.items() if subject.topic == record.topic]
        if values is None or not readers:
            return False
        for reader in readers:
            SpanWriter(self._control, values, reader, self._subjects[reader], record.partition).add(record.offset)
        return True

    def note_committed(self, values: Mapping[TopicPartition, Mapping[str, int]]) -> None:
        """Learn of the records of other servers' tasks."""
        self._committed = values

    def spans(self) -> list[OpenSpan]:
        tasks = [*self._committed.items(), *list(self._control.metadata.items())]
        return open_spans(
            ((partition.partition, dict(values)) for partition, values in tasks), self._subjects, self._services.state.catalog
        )
