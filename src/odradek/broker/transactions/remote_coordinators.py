"""Adds or verifies this broker's partitions with a transaction coordinator on another broker (KIP-890, `AddPartitionsToTxnManager`).

The transaction could end, and its marker arrive, between the coordinator's response and the local append. That append would start a hanging
transaction. Each request therefore places a guard on the partition, which a marker removes, and a successful response is valid only if the
guard is still there.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, cast, final

from librt.strings import BytesWriter, write_i16_be, write_i64_be
from mypy_extensions import i16, i64

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode, error_entry
from odradek.broker.coordinators.peer_calls import PeerApi, PeerCall
from odradek.broker.coordinators.peer_channel import PeerChannels
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.later import Later
from odradek.broker.transactions.partition_codes import CodeByPartition, read_partition_codes, write_partitions
from odradek.controller.topic_names import TRANSACTION_STATE_TOPIC
from odradek.coordinator.placement import partition_of
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.api_keys import ADD_PARTITIONS_TO_TXN
from odradek.protocol.field_versions import ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import write_compact_string, write_length

# Kafka's inter-broker `request.timeout.ms`.
RESPONSE_TIMEOUT_MS: Final = 30_000
# The bytes of a transaction and of a partition, besides their names.
TRANSACTION_FIELDS_SIZE: Final = 18
PARTITION_FIELDS_SIZE: Final = 8


@final
class RemoteCoordinators:
    """The client for transaction coordinators on other brokers."""

    __slots__ = ("_channels", "_metadata", "_node_id")

    def __init__(self, channels: PeerChannels, metadata: MetadataPublisher, node_id: int) -> None:
        self._channels = channels
        self._metadata = metadata
        self._node_id = node_id

    def broker_of(self, transactional_id: str) -> int | None:
        """Return the broker that coordinates `transactional_id`, or None if that is this broker or there is none."""
        image = self._metadata.image
        if len(image.cluster.brokers) < 2:
            return None
        topic = image.topics.by_name.get(TRANSACTION_STATE_TOPIC)
        if topic is None:
            return None
        leader = topic.partitions[partition_of(transactional_id, len(topic.partitions))].leader
        return None if leader in (self._node_id, NO_LEADER) else leader

    def check(
        self,
        broker_id: int,
        transactional_id: str,
        producer: tuple[int, int],
        partitions: list[Partition],
        then: Callable[[CodeByPartition], None],
        *,
        is_to_add: bool,
    ) -> None:
        """Verify that each partition is in the producer's transaction, or add it if `is_to_add`. `then` must use the result immediately."""
        call = TransactionCheck(transactional_id, producer, partitions, is_to_add, lambda done: then(done.take_result()))
        self._channels.send(broker_id, call)

    async def ask(
        self, broker_id: int, transactional_id: str, producer: tuple[int, int], partitions: list[Partition], *, is_to_add: bool
    ) -> CodeByPartition:
        """The awaitable form of `check`. The result is valid until the caller suspends."""
        later: Later[TransactionCheck] = Later()
        self._channels.send(broker_id, TransactionCheck(transactional_id, producer, partitions, is_to_add, later.give))
        # A task resumes after the turn of the response, so the guards are checked only now.
        return (await later).take_result()


@final
class TransactionCheck(PeerCall):
    """One transaction of an AddPartitionsToTxn request. It guards its partitions until `take_result`."""

    __slots__ = ("_guard", "_partitions", "_then", "codes", "is_to_add", "names", "producer", "transactional_id")

    def __init__(
        self,
        transactional_id: str,
        producer: tuple[int, int],
        partitions: list[Partition],
        is_to_add: bool,
        then: Callable[[TransactionCheck], None],
    ) -> None:
        size = TRANSACTION_FIELDS_SIZE + len(transactional_id.encode())
        for partition in partitions:
            size += PARTITION_FIELDS_SIZE + len(partition.topic)
        super().__init__(_API, "", transactional_id, size)
        self.transactional_id = transactional_id
        self.producer = producer
        self.is_to_add = is_to_add
        self.names = [(partition.topic, partition.index) for partition in partitions]
        self.codes: CodeByPartition = dict.fromkeys(self.names, ErrorCode.NETWORK_EXCEPTION)
        self._partitions = partitions
        self._then = then
        self._guard = object()
        for partition in partitions:
            partition.guard_transaction(producer[0], self._guard)

    def finish(self) -> None:
        self._then(self)

    def take_result(self) -> CodeByPartition:
        """Remove the guards, and return a code for each partition. Call once."""
        for partition in self._partitions:
            name = (partition.topic, partition.index)
            if partition.take_guard(self.producer[0]) is not self._guard and self.codes[name] is NO_ERROR:
                self.codes[name] = _refusal_after_end(partition, self.producer)
        return self.codes


@final
class _AddPartitionsToTxn(PeerApi):
    __slots__ = ()

    def write_request(self, out: BytesWriter, calls: list[PeerCall], version: i64) -> None:
        write_length(out, len(calls), True)
        for call in calls:
            check = cast(TransactionCheck, call)
            write_compact_string(out, check.transactional_id)
            write_i64_be(out, check.producer[0])
            write_i16_be(out, i16(check.producer[1]))
            out.append(0 if check.is_to_add else 1)
            write_partitions(out, check.names)
            out.append(0)
        out.append(0)

    def read_response(self, cursor: FrameCursor, calls: list[PeerCall], version: i64) -> None:
        # The throttle time.
        cursor.take(4)
        error_code = int(cursor.i16())
        by_transaction: dict[str, CodeByPartition] = {}
        for _ in range(cursor.array_length(True)):
            transactional_id = cursor.nullable_string(True) or ""
            read_partition_codes(cursor, by_transaction.setdefault(transactional_id, {}))
            cursor.skip_tagged_fields()
        cursor.skip_tagged_fields()
        for call in calls:
            check = cast(TransactionCheck, call)
            codes = by_transaction.get(check.transactional_id)
            for name in check.names:
                if codes is not None and name in codes:
                    check.codes[name] = codes[name]
                else:
                    check.codes[name] = ErrorCode.UNKNOWN_SERVER_ERROR if error_code == 0 else error_entry(error_code).code


_API: Final = _AddPartitionsToTxn(ADD_PARTITIONS_TO_TXN, ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE, RESPONSE_TIMEOUT_MS)


def _refusal_after_end(partition: Partition, producer: tuple[int, int]) -> ErrorCode:
    """Return the error for a producer whose guard was removed during verification.

    Unless a marker has fenced the producer, its transaction may still be open: the marker can be that of its previous transaction, and a
    retry on another connection replaces the guard too. Only the coordinator knows, so the error is retriable.
    """
    producer_id, producer_epoch = producer
    entry = partition.log.producers.entries.get(producer_id)
    is_fenced = entry is not None and producer_epoch < entry.epoch
    return ErrorCode.INVALID_PRODUCER_EPOCH if is_fenced else ErrorCode.CONCURRENT_TRANSACTIONS
