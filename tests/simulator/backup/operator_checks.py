"""What an operator may conclude from the status. The checks run between any two of the operator's steps, and during them."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.backup.errors import BackupError, IncompletePoint
from odradek.backup.histories import choose_point
from odradek.backup.incomplete_restore import require_whole
from odradek.backup.names import ObjectName
from odradek.backup.reader import HistoryReader
from odradek.base.identifiers import TopicPartition
from odradek.health.backup import backup_problem
from odradek.protocol.standby import BackupStatus
from tests.simulator.backup import checks
from tests.simulator.backup.journals import Written
from tests.simulator.backup.locations import Location
from tests.simulator.backup.points import Restored, read_point
from tests.simulator.backup.services import Span
from tests.simulator.checkers.history import BrokenPromise

OK_IS_RECENT: Final = "if the status is ok, a default restore has everything that was acknowledged a minute ago"
OK_HAS_WINDOW: Final = "if the status is ok, a restore offers the whole window"
WHOLE_OR_FAILS: Final = "a default restore is whole, or fails and names a point that is"
KEEPS_COMPLETE: Final = "the last complete point does not expire"
KEEPS_WORKING: Final = "one fault does not stop the points"
NAMES_CAUSE: Final = "the status names the real cause"
REMEDIES_WORK: Final = "the printed remedies make the status ok"

# The scenario runs at a tenth of the real times.
MINUTE_MS: Final = 6_000
# No store reports that objects were removed or archived. The service reads some once a minute, and then reports the result.
NOTICED_MS: Final = MINUTE_MS + 300


def is_noticed(changed_ms: int | None, point_ms: int | None) -> bool:
    """Whether a service that has stored this point must have noticed a change to its objects. This is the only allowance of the rules."""
    return changed_ms is None or (point_ms is not None and point_ms > changed_ms + NOTICED_MS)


class StatusChecks:
    """`ledgers` has the partitions that exist, and `window_ms` is the shortest window that the operator may have asked for."""

    def __init__(self, spans: Mapping[tuple[str, int], Span], rng: random.Random, counts: Counter[str]) -> None:
        self._spans = spans
        self._rng = rng
        self._counts = counts
        self.ledgers: dict[TopicPartition, Sequence[Written]] = {}
        self.window_ms = 0

    def forget_expired(self, location: Location) -> None:
        """A longer window does not bring these points back."""
        start_ms = max((point.time_ms for point in location.owed), default=0) - self.window_ms
        start_ms = max(start_ms, location.owed_since_ms)
        location.owed = {point for point in location.owed if point.time_ms >= start_ms}

    def check(self, backup: BackupStatus, location: Location, now_ms: int) -> None:
        self.forget_expired(location)
        if location.overwritten:
            raise BrokenPromise(checks.NO_OVERWRITE, location.overwritten[0])
        reader = location.reader()
        if backup_problem(backup) is None:
            if not is_noticed(location.changed_ms, backup.point_ms):
                self._counts["checks before the service could notice"] += 1
                return
            self._check_default_restore(reader, now_ms - MINUTE_MS)
            self._check_window(reader, location)
            self._counts["checks of an ok status"] += 1
        elif backup.incomplete_point_ms is not None and location.owed and not location.archived:
            self._check_incomplete(reader, location)

    def _check_incomplete(self, reader: HistoryReader | None, location: Location) -> None:
        last, complete = max(location.owed, key=lambda point: point.time_ms), location.last_complete
        if not is_noticed(location.emptied_ms, (complete or last).time_ms):
            return
        if complete is not None:
            self._check_point(KEEPS_COMPLETE, reader, complete)
        restored = self._check_point(checks.RESTORABLE, reader, last)
        for topic in (None, self._rng.choice(sorted(topic.name for topic in restored.state.topics.values()))):
            self._restore_as_advised(reader, restored, topic)
        self._counts["checks of an incomplete point"] += 1

    def _restore_as_advised(self, reader: HistoryReader, restored: Restored, topic: str | None) -> None:
        """The operator restores the cluster or a topic, and after an error uses the point that it names. `restored` is the accepted gap."""
        try:
            require_whole(reader, restored.state, topic, lambda _: None)
        except IncompletePoint as error:
            self._counts["rejected restores"] += 1
            if error.complete_ms is None:
                return
            restored = self._check_point(WHOLE_OR_FAILS, reader, choose_point({reader.history.name: reader.history}, error.complete_ms))
            if topic is not None and all(partition.topic != topic for partition in restored.offsets):
                raise BrokenPromise(WHOLE_OR_FAILS, f"{restored.state.name} has no topic {topic}") from error
        span = self._spans[restored.state.name.writer, restored.state.name.time_ms]
        self._check_acknowledged(WHOLE_OR_FAILS, restored, span.requested_ms, topic)

    def _check_default_restore(self, reader: HistoryReader | None, acknowledged_ms: int) -> None:
        try:
            point = choose_point({} if reader is None else {reader.history.name: reader.history}, None)
        except BackupError as error:
            raise BrokenPromise(OK_IS_RECENT, str(error)) from error
        if point.is_incomplete:
            raise BrokenPromise(OK_IS_RECENT, f"a default restore rejects {point}")
        self._check_acknowledged(OK_IS_RECENT, self._check_point(OK_IS_RECENT, reader, point), acknowledged_ms, None)

    def _check_acknowledged(self, guarantee: str, restored: Restored, acknowledged_ms: int, topic: str | None) -> None:
        for partition, written in self.ledgers.items():
            if topic not in (None, partition.topic):
                continue
            end = restored.offsets[partition].end if partition in restored.offsets else 0
            if end < len(written) and (written[end].acknowledged_ms or acknowledged_ms) < acknowledged_ms:
                raise BrokenPromise(guarantee, f"{restored.state.name} lacks offset {end} of {partition}")

    def _check_window(self, reader: HistoryReader, location: Location) -> None:
        if missing := location.owed - set(reader.history.points):
            raise BrokenPromise(OK_HAS_WINDOW, f"{min(missing)} is not listed")
        owed = sorted(location.owed, key=lambda point: point.time_ms)
        for point in sorted({owed[0], self._rng.choice(owed)}) if owed else ():
            self._check_point(OK_HAS_WINDOW, reader, point)

    def _check_point(self, guarantee: str, reader: HistoryReader | None, name: ObjectName) -> Restored:
        """Only the partitions that the point names may lack anything, and they must have the right records up to their ends."""
        if reader is None or name not in reader.history.points:
            raise BrokenPromise(guarantee, f"{name} is not listed")
        try:
            restored = read_point(reader, name)
        except BackupError as error:
            raise BrokenPromise(guarantee, f"{name}: {error}") from error
        state = restored.state
        lacking = {TopicPartition(state.topics[lack.topic_id].name, lack.partition) for lack in state.entry.lacking}
        assert bool(lacking) == name.is_incomplete
        ledgers = {partition: written for partition, written in self.ledgers.items() if partition in restored.offsets}
        for partition in lacking & ledgers.keys():
            ledgers[partition] = ledgers[partition][: restored.offsets[partition].end]
        checks.check_journals(restored, self._spans[name.writer, name.time_ms], ledgers)
        return restored
