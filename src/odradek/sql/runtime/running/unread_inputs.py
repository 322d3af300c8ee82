"""The unreadable records of a persistent query other than a view. `ViewProgress` has those of a view."""

from __future__ import annotations

from collections.abc import Mapping
from typing import final

from odradek.client import TopicPartition
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.unread_spans import OpenSpan, SkipControl, SpanWriter, open_spans, spans_in
from odradek.sql.language.catalog.plan import Read
from odradek.sql.runtime.server.failure_marks import FailureMark
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment


@final
class UnreadInputs:
    """A reader's name has the query's `mark`, so its spans end when the query is replaced."""

    def __init__(self, services: Services, deployment: Deployment, mark: FailureMark, control: SkipControl) -> None:
        self._services, self._control = services, control
        sources = [step.source for step in deployment.query.plan.root.walk() if isinstance(step, Read)]
        subjects = sorted({subject for source in sources if (subject := source.skip_subject) is not None})
        self._subjects = {f"{mark.value:x}.{index}": subject for index, subject in enumerate(subjects)}
        self._committed: Mapping[TopicPartition, Mapping[str, int]] = {}

    def note(self, failure: ProcessingFailure) -> bool:
        """Add a failure to its task's spans, and return whether it belongs there. The task's thread calls this."""
        if (record := failure.record) is None:
            return False
        values = self._control.metadata.get(TopicPartition(record.topic, record.partition))
        readers = [reader for reader, subject in self._subjects.items() if subject.topic == record.topic]
        if values is None or not readers:
            return False
        for span in spans_in(values):
            if span.reader not in self._subjects:
                del values[span.name]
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
