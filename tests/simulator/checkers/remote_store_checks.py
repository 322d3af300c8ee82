"""What has to hold between local disks, the remote store, and what `__remote_log_metadata` says of it.

A local segment may go when the store has all of its records: looked at each time one goes. In the end the store has every closed segment,
and no object that is not part of a copied one. All of it is read from the disks and from the store, never from a node's memory.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from odradek.base.identifiers import Uuid
from odradek.buckets.object_names import LOG, object_name, owner_of
from odradek.records.batch import decode_records, iterate_batches
from odradek.storage.files.names import LOG_SUFFIX
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC, decode_remote_record, identity_of
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState
from odradek.storage.tiered.store import IndexType
from tests.simulator.checkers.replica_checks import batches_of
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.world import World

DROPPED = "INFO deleted old segments"
# Without transactions there is no index of them.
INDEXES = (IndexType.OFFSET, IndexType.TIMESTAMP, IndexType.PRODUCER_SNAPSHOT, IndexType.LEADER_EPOCH)


class RemoteStoreWitness:
    """Hears of every segment that leaves a disk; what may not be goes to the mistakes of the world."""

    def __init__(self, world: World, nodes: Sequence[SimulatedNode], content: Mapping[str, bytes], *, is_expiring: bool) -> None:
        """Where records expire, what the store lacks may have gone before a follower heard of it; then only reading shows what is lost."""
        self._is_expiring = is_expiring
        self._mistakes = world.mistakes
        self._nodes = nodes
        self._content = content
        self._on_note_before = world.trace.on_note
        world.trace.on_note = self.on_note
        self.dropped_count = 0

    def on_note(self, who: str, event: str, fields: Mapping[str, object]) -> None:
        """As `Trace.on_note`."""
        if self._on_note_before is not None:
            self._on_note_before(who, event, fields)
        if event == DROPPED and "remote store" in str(fields["reason"]):
            self.dropped_count += int(str(fields["segments"]))
            if not self._is_expiring:
                self._check_dropped(who, str(fields["partition"]), int(str(fields["log_start_offset"])))

    def _check_dropped(self, who: str, partition: str, log_start_offset: int) -> None:
        node = next(node for node in self._nodes if node.name == who)
        # The node logs the deletion at the end of its round. A reassignment may have removed the replica by then.
        local_start_offset = min(_segment_offsets(node, partition), default=log_start_offset)
        stored = self._stored_offsets(partition)
        missing = [offset for offset in range(log_start_offset, local_start_offset) if offset not in stored]
        if missing:
            self._mistakes.append(
                f"{who} has {partition} from {local_start_offset} on; the store lacks {missing[0]} and {len(missing) - 1} more"
            )

    def _stored_offsets(self, partition: str) -> set[int]:
        topic, _, index = partition.rpartition("-")
        stored: set[int] = set()
        for name, data in self._content.items():
            if name.startswith(f"{topic}-") and name.split("/")[1] == index and name.endswith(f".{LOG}"):
                for _, header in iterate_batches(data):
                    stored.update(range(int(header.base_offset), int(header.next_offset())))
        return stored

    def untidiness(self) -> str | None:
        """What the store has too much or too little, if anything."""
        leader_of = self._leaders()
        remote_logs = self._remote_logs(leader_of)
        expected: set[str] = set()
        for identity, remote in remote_logs.items():
            for segment in remote.segments():
                if segment.state is not SegmentState.COPY_FINISHED:
                    return f"{segment} is {segment.state.name} in {identity[1]}"
                expected |= _objects_of(segment)
        orphans = [name for name in self._content if name not in expected and owner_of(name) is not None]
        if orphans:
            return f"nobody knows {orphans[0]}, and {len(orphans) - 1} more"
        if lost := expected - self._content.keys():
            return f"the store does not have {min(lost)}, and {len(lost) - 1} more"
        return self._uncopied(leader_of, remote_logs)

    def _uncopied(self, leader_of: Mapping[str, SimulatedNode], remote_logs: Mapping[tuple[Uuid, int], RemoteLog]) -> str | None:
        copied_to: dict[str, int] = {}
        for remote in remote_logs.values():
            for segment in remote.segments():
                name = str(segment.topic_partition)
                copied_to[name] = max(copied_to.get(name, 0), segment.end_offset + 1)
        for name, end_offset in copied_to.items():
            last = max(_segment_offsets(leader_of[name], name))
            if end_offset < last:
                return f"{name} is copied up to {end_offset}, its last segment begins at {last}"
        return None

    def _leaders(self) -> dict[str, SimulatedNode]:
        images = [node.image for node in self._nodes if node.image is not None]
        image = max(images, key=lambda it: it.offset)
        return {
            f"{topic.name}-{index}": self._nodes[registration.leader - 1]
            for topic in image.topics.by_name.values()
            for index, registration in topic.partitions.items()
        }

    def _remote_logs(self, leader_of: Mapping[str, SimulatedNode]) -> dict[tuple[Uuid, int], RemoteLog]:
        """What the records of the metadata topic come to."""
        found: dict[tuple[Uuid, int], RemoteLog] = {}
        for name, leader in leader_of.items():
            topic, _, index = name.rpartition("-")
            if topic != REMOTE_LOG_METADATA_TOPIC:
                continue
            for data in batches_of(leader, topic, int(index)).values():
                for record in decode_records(data, 0):
                    decoded = decode_remote_record(record.value or b"")
                    found.setdefault(identity_of(decoded), RemoteLog()).replay(decoded)
        return found


def _objects_of(segment: RemoteSegment) -> set[str]:
    suffixes = [LOG, *(index.value for index in INDEXES)]
    if not segment.is_transaction_index_empty:
        suffixes.append(IndexType.TRANSACTION.value)
    return {object_name(segment, suffix) for suffix in suffixes}


def _segment_offsets(node: SimulatedNode, partition: str) -> list[int]:
    """Where the segments on the disk of `node` begin."""
    mount = node.disk.mount()
    found = [
        int(name.removesuffix(LOG_SUFFIX))
        for directory in node.log_directories
        if partition in mount.list_directories(directory)
        for name in mount.list_names(f"{directory}/{partition}")
        if name.endswith(LOG_SUFFIX)
    ]
    mount.end()
    return found
