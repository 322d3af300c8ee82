"""What a restore does with an incomplete point (`incomplete.py`), so that nothing hangs, and nothing aborted becomes visible.

- A restore that needs a lacking partition fails before it writes, unless the user accepts that (`require_whole`).
- The copy of a lacking partition can end within a transaction whose outcome is unknown. The restore aborts it in that partition.
- Consumers may have passed the copy's end, so the restored log continues after the offsets that it lacks.
- A lacking partition of `__transaction_state` is outdated, and could commit a later transaction of the same producer. It is restored
  empty, and the restore aborts every open transaction that no other coordinator knows.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from concurrent.futures import Executor
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.backup.batches import read_batches, retrying
from odradek.backup.errors import IncompletePoint
from odradek.backup.format import Lack
from odradek.backup.incomplete import lacking_text, last_complete_point
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.controller.topic_names import GROUP_METADATA_TOPIC, INTERNAL_TOPICS, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from odradek.coordinator.record import decode_record
from odradek.coordinator.transaction.records import RECORD_TYPES
from odradek.protocol.internal_records.transaction import TransactionLogValue
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.standby.snapshot import PartitionKey
from odradek.storage.log.log import Log

# An offline partition's end is unknown, so this many offsets are skipped.
OFFLINE_OFFSETS: Final = 1_000_000_000
_EFFECTS: Final = {
    TRANSACTION_STATE_TOPIC: "a transaction that was being committed can be restored in part",
    GROUP_METADATA_TOPIC: "some groups get earlier offsets or none, and process records again",
    SHARE_GROUP_STATE_TOPIC: "some share groups receive records again",
}
_HALF_TRANSACTIONS: Final = "later records are missing, and a transaction that wrote there can be restored in part"


class Endings(NamedTuple):
    """How the restored logs of a point end. `coordinated_ids` are the producers that a coordinator knows, or None for all."""

    lacks: dict[PartitionKey, Lack]
    coordinated_ids: Collection[int] | None
    time_ms: int

    def abort_transactions(self, key: PartitionKey, held: Log) -> None:
        """Call it once the log ends at the point."""
        coordinated_ids = () if key in self.lacks else self.coordinated_ids
        if coordinated_ids is None:
            return
        for producer_id, producer in sorted(held.producers.entries.items()):
            if producer.transaction_first_offset >= 0 and producer_id not in coordinated_ids:
                marker = encode_end_marker(
                    ControlType.ABORT,
                    coordinator_epoch=max(producer.coordinator_epoch, 0),
                    producer_id=producer_id,
                    producer_epoch=producer.epoch,
                    timestamp=self.time_ms,
                    base_offset=held.log_end_offset,
                    leader_epoch=held.leader_epochs.latest_epoch,
                )
                held.append_as_follower(marker)

    def end_offset(self, key: PartitionKey, topic: str, point_end: int) -> int:
        """The lowest offset that a new record may get. No group has offsets in a coordinator's log."""
        lack = self.lacks.get(key)
        if lack is None or topic in INTERNAL_TOPICS:
            return point_end
        return point_end + OFFLINE_OFFSETS if lack.cluster_end is None else lack.cluster_end


def restorable_state(state: ClusterState) -> ClusterState:
    """The point without the records of its outdated transaction coordinators."""
    outdated = _outdated_coordinators(state)
    if not outdated:
        return state
    topic_id = outdated[0].topic_id
    points = list(state.topics[topic_id].partitions)
    for lack in outdated:
        point = points[lack.partition]
        points[lack.partition] = point._replace(start=point.end, stable=point.end)
    return replace(state, topics={**state.topics, topic_id: state.topics[topic_id]._replace(partitions=points)})


def _outdated_coordinators(state: ClusterState) -> list[Lack]:
    return [lack for lack in state.entry.lacking if state.topics[lack.topic_id].name == TRANSACTION_STATE_TOPIC]


def endings_of(reader: HistoryReader, state: ClusterState, threads: Executor, sleep: Callable[[float], None]) -> Endings:
    """`state` is from `restorable_state`. The call blocks. Raises BackupError and StoreError."""
    lacks = {lack.key: lack for lack in state.entry.lacking}
    outdated = _outdated_coordinators(state)
    if not outdated:
        return Endings(lacks, None, state.name.time_ms)
    topic_id = outdated[0].topic_id
    offsets = {(topic_id, index): 0 for index in range(len(state.topics[topic_id].partitions))}
    latest: dict[bytes | None, bytes | None] = {}
    for _, content in read_batches(reader, state, offsets, threads, sleep):
        batches = bytes(content)
        for position, _ in iterate_batches(batches):
            latest.update((record.key, record.value) for record in decode_records(batches, position))
    coordinated_ids = set()
    for key, value in latest.items():
        record = decode_record(RECORD_TYPES, key, value)
        if record is not None and isinstance(record.value, TransactionLogValue):
            coordinated_ids.add(record.value.producer_id)
    return Endings(lacks, coordinated_ids, state.name.time_ms)


def require_whole(reader: HistoryReader, state: ClusterState, topic: str | None, sleep: Callable[[float], None]) -> None:
    """Raises IncompletePoint if the point lacks anything that a restore of the cluster, or of one topic, needs. The call blocks."""
    lacks = lack_texts(state, topic)
    if not lacks:
        return
    points = reader.history.points
    complete = last_complete_point(points[: points.index(state.name)])
    if complete is not None and topic is not None:
        topic_id = next(topic_id for topic_id, found in state.topics.items() if found.name == topic)
        if topic_id not in retrying(reader.state_at, sleep)(complete).topics:
            complete = None
    raise IncompletePoint(lacks, state.name.time_ms, None if complete is None else complete.time_ms)


def lack_texts(state: ClusterState, topic: str | None = None) -> list[str]:
    """What a restore of the cluster, or of one topic, lacks at this point, with one text for each consequence."""
    needed_names = None if topic is None else _needed_for(state, topic)
    lacks_by_effect: dict[str, list[Lack]] = {}
    for lack in state.entry.lacking:
        name = state.topics[lack.topic_id].name
        if needed_names is None or name in needed_names:
            lacks_by_effect.setdefault(_EFFECTS.get(name, _HALF_TRANSACTIONS), []).append(lack)
    return [
        f"the point lacks {lacking_text(state.topics, lacks)}, which the backup could not read, so {effect}"
        for effect, lacks in lacks_by_effect.items()
    ]


def _needed_for(state: ClusterState, topic: str) -> set[str]:
    """Any group may have offsets for the topic. The transaction coordinators matter only to a transaction without a marker."""
    names = {topic, GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC}
    partitions = (point for found in state.topics.values() if found.name in names for point in found.partitions)
    has_open_transaction = any(point.stable < point.end for point in partitions)
    return names | {TRANSACTION_STATE_TOPIC} if has_open_transaction else names
