"""Checks that a view's topic has only results that the view would show, at each commit.

Each table's history gets a few faults that end. A row with a marker exists only during one, so no result that has the marker is right.
"""

import random

from odradek.sql.engines.views.problems import HELD, error_counts, total_counts
from tests.sql.engines.views.comparison.cases import Change

MARKER = "during a fault"
_FAULTY_ID, _MARKED_ID = -900, -901
_FAULTS_PER_TABLE = 2


def records_with_faults(case):
    """Yield the topic, the partition, the time, the key and the value of each record. The faults leave the final rows unchanged."""
    rng = random.Random(case.seed)
    places = set()
    for source in case.sources.values():
        written = [index for index, change in enumerate(case.changes) if change.source == source.name and change.values]
        if list(source.columns)[: source.key_count] == ["id"] and source.columns.get("s") == "STRING":
            places.update(rng.sample(written, min(len(written), _FAULTS_PER_TABLE)))
    for index, change in enumerate(case.changes):
        source = case.sources[change.source]
        for key, value in [source.encode(change), *(_fault(source, change, index) if index in places else ())]:
            yield change.source, change.partition, change.time_ms, key, value


def _fault(source, template, index):
    """A key has an unreadable record until it is deleted."""
    columns = list(source.columns)[source.key_count :]

    def record(row_id, **changed):
        values = tuple(changed.get(name, value) for name, value in zip(columns, template.values, strict=True)) if changed else None
        return source.encode(Change(source.name, 0, 0, (row_id - 2 * index,), values))

    key, _ = record(_FAULTY_ID)
    return [(key, b"{"), record(_MARKED_ID, s=MARKER), record(_MARKED_ID), record(_FAULTY_ID)]


class Guard:
    """Stands for the server of a strict view."""

    def __init__(self, view, topic, counts):
        self.requests = []
        self._view, self._topic, self._counts = view, topic, counts
        view.output.is_strict, view.output.request = lambda: True, self.requests.append

    def clear(self, offset_metadata):
        """Call this when no change is on its way. Return whether the view is right."""
        if any(count > 0 for count in error_counts(total_counts(offset_metadata), self._view.plan.topics).values()):
            return False
        for clearance in self.requests:
            clearance.is_granted = True
        self._counts["clearances"] += len(self.requests)
        self.requests.clear()
        return True

    def check_commit(self, task, output):
        values = [value or b"" for topic, _, _, value, *_ in output if topic == self._topic]
        assert not any(MARKER.encode() in value for value in values), "a wrong result was published"
        self._counts["commits with held output"] += HELD in task.context.offset_metadata
