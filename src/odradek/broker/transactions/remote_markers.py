"""Transaction markers for partitions that another broker leads, as calls of its peer channel (`TransactionMarkerChannelManager.scala`).

The key of a call is its producer and partition. A marker therefore never overtakes an earlier one, which would then end the producer's next
transaction.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, cast, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64, u8

from odradek.base.error_codes import ErrorCode
from odradek.broker.coordinators.peer_calls import PeerApi, PeerCall
from odradek.broker.transactions.partition_codes import CodeByPartition, read_partition_codes, write_partitions
from odradek.coordinator.transaction.shard import MarkersDue
from odradek.protocol.api_keys import WRITE_TXN_MARKERS
from odradek.protocol.field_versions import WRITE_TXN_MARKERS_TRANSACTION_VERSION_SINCE
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import write_length

VERSION_MIN: Final = 1
# Each marker waits for the replicas of its partition.
RESPONSE_TIMEOUT_MS: Final = 40_000
# The bytes of a marker besides its topic name.
FIELDS_SIZE: Final = 28


@final
class RemoteMarker(PeerCall):
    """A marker of `due` for the partition `name`. `done` receives its result."""

    __slots__ = ("code", "coordinator_epoch", "done", "due", "name")

    def __init__(self, due: MarkersDue, name: tuple[str, int], coordinator_epoch: int, done: Callable[[ErrorCode], None]) -> None:
        super().__init__(_API, "", (due.producer_id, name), FIELDS_SIZE + len(name[0]))
        self.due = due
        self.name = name
        self.coordinator_epoch = coordinator_epoch
        self.done = done
        self.code = ErrorCode.NETWORK_EXCEPTION

    def finish(self) -> None:
        self.done(self.code)


@final
class _WriteTxnMarkers(PeerApi):
    __slots__ = ()

    def write_request(self, out: BytesWriter, calls: list[PeerCall], version: i64) -> None:
        """Write one entry for each transaction, with all of its partitions."""
        by_transaction: dict[tuple[MarkersDue, int], list[tuple[str, int]]] = {}
        for call in calls:
            marker = cast(RemoteMarker, call)
            by_transaction.setdefault((marker.due, marker.coordinator_epoch), []).append(marker.name)
        write_length(out, len(by_transaction), True)
        for (due, coordinator_epoch), names in by_transaction.items():
            write_i64_be(out, due.producer_id)
            write_i16_be(out, i16(due.epoch))
            out.append(1 if due.is_commit else 0)
            write_partitions(out, names)
            write_i32_be(out, i32(coordinator_epoch))
            if version >= WRITE_TXN_MARKERS_TRANSACTION_VERSION_SINCE:
                out.append(u8(due.transaction_version))
            out.append(0)
        out.append(0)

    def read_response(self, cursor: FrameCursor, calls: list[PeerCall], version: i64) -> None:
        by_producer: dict[int, CodeByPartition] = {}
        for _ in range(cursor.array_length(True)):
            producer_id = int(cursor.int64())
            read_partition_codes(cursor, by_producer.setdefault(producer_id, {}))
            cursor.skip_tagged_fields()
        cursor.skip_tagged_fields()
        for call in calls:
            marker = cast(RemoteMarker, call)
            codes = by_producer.get(marker.due.producer_id)
            if codes is not None and marker.name in codes:
                marker.code = codes[marker.name]


_API: Final = _WriteTxnMarkers(WRITE_TXN_MARKERS, VERSION_MIN, RESPONSE_TIMEOUT_MS)
