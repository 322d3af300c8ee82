"""Transactional Produce: adds or verifies a request's partitions before anything is written.

From Produce version 12, the broker adds the partitions to the transaction. For older versions, it verifies them here if the coordinator is
on another broker.

Usually the coordinator is local and accepts, so the partitions are added and the batches written in the turn in which they arrived. If the
previous transaction is still completing or the coordinator is moving, the broker retries briefly. Nothing else runs between checking the
coordinator's state and staging the batch, so no marker can intervene.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.broker.produce.transaction_gate import IMPLICIT_JOIN_VERSION_MIN, TransactionGate
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.transactions.partition_codes import CodeByPartition
from odradek.broker.transactions.rejected_sequences import RejectedSequences
from odradek.broker.transactions.verification import as_produce_says, partitions_to_join, refusal
from odradek.config.broker.log_settings import TRANSACTION_PARTITION_VERIFICATION_ENABLE
from odradek.config.broker.transaction_settings import ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS, ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS
from odradek.coordinator.shard import Response, code_of
from odradek.net.frame_connection import FrameConnection
from odradek.records.header import BatchHeader

if TYPE_CHECKING:
    from odradek.broker.transactions.coordinator import TransactionCoordinator

# The transaction version of a producer that does not send AddPartitionsToTxn.
CLIENT_VERSION: Final = 2

# Messages for errors whose code alone is not clear enough.
SENTENCES: Final = {
    ErrorCode.INVALID_TXN_STATE: "The partition was not added to the transaction.",
    ErrorCode.NOT_ENOUGH_REPLICAS: "The partition's membership in the transaction cannot be verified now.",
}

# Clients back off far longer than a coordinator takes to move: franz-go waits for its next metadata update, up to 5 seconds.
COORDINATOR_MOVE_MS_MAX: Final = 1_000
COORDINATOR_MOVE_PAUSE_S: Final = 0.02
_MOVING: Final = frozenset({int(ErrorCode.NOT_COORDINATOR), int(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)})

Missing = list[tuple[Partition, tuple[int, int]]]


@final
class TransactionalProduce(TransactionGate):
    """The `TransactionGate` of one node."""

    __slots__ = ("_clock", "_configuration", "_partitions", "_rejected", "_transactions")

    def __init__(
        self, transactions: TransactionCoordinator, partitions: PartitionRegistry, configuration: DynamicConfiguration, clock: Clock
    ) -> None:
        self._transactions = transactions
        self._partitions = partitions
        self._configuration = configuration
        self._clock = clock
        self._rejected = RejectedSequences()

    def joins(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> bool:
        """Add or verify any partitions that may not be in the transaction yet, and then continue the request.

        The connection is blocked meanwhile. Returns False if there is nothing to wait for.
        """
        self._transactions.expect_next_step()
        elsewhere = self._transactions.elsewhere.broker_of(frame.transactional_id or "")
        if frame.version < IMPLICIT_JOIN_VERSION_MIN and (
            elsewhere is None or not self._configuration[TRANSACTION_PARTITION_VERIFICATION_ENABLE]
        ):
            # The producer adds its partitions itself, and `refusal` can verify that locally.
            return False
        missing = partitions_to_join(self._partitions, frame, data)
        if not missing:
            return False
        connection.is_blocked = True
        if elsewhere is not None:
            self._check_elsewhere(elsewhere, missing, connection, frame, data, produce)
            return True
        transactional_id = frame.transactional_id or ""
        producer = _producer_of(missing)
        names = _names_of(missing)

        def go_on(response: Response) -> None:
            code = code_of(response)
            if code is ErrorCode.CONCURRENT_TRANSACTIONS or int(code) in _MOVING:
                self._transactions.spawn(self._decide_after(connection, frame, data, produce))
            else:
                _decide(connection, frame, data, produce, code)

        if not self._transactions.decide_for_producer(
            transactional_id,
            lambda shard, ticket, now: shard.add_partitions(ticket, transactional_id, producer, names, CLIENT_VERSION, now),
            go_on,
        ):
            self._transactions.spawn(self._decide_after(connection, frame, data, produce))
        return True

    def _check_elsewhere(
        self, broker_id: int, missing: Missing, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages
    ) -> None:
        """Query the coordinator on another broker, and continue the request in the turn of its response. Only retries need a task."""
        is_to_add = frame.version >= IMPLICIT_JOIN_VERSION_MIN

        def go_on(codes: CodeByPartition) -> None:
            verdicts = {name: int(code) for name, code in codes.items()}
            is_ending = is_to_add and ErrorCode.CONCURRENT_TRANSACTIONS in codes.values()
            if is_ending and self._configuration[ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS] > 0:
                backoff_ms = self._configuration[ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS]
                self._transactions.spawn(self._decide_after(connection, frame, data, produce, backoff_ms / 1000))
            elif not _MOVING.isdisjoint(verdicts.values()):
                self._transactions.spawn(self._decide_after(connection, frame, data, produce, COORDINATOR_MOVE_PAUSE_S))
            else:
                frame.verdicts = verdicts
                _decide(connection, frame, data, produce, NO_ERROR)

        partitions = [partition for partition, _ in missing]
        self._transactions.elsewhere.check(
            broker_id, frame.transactional_id or "", _producer_of(missing), partitions, go_on, is_to_add=is_to_add
        )

    def refusal(self, frame: ProduceFrame, partition: Partition, header: BatchHeader, part: ProducedPart) -> int:
        """Return the error code for a transactional batch, or 0 if it may be written. May set an error message in `part`."""
        code = refusal(self._transactions, self._configuration, frame, partition, header)
        if int(header.producer_id) not in partition.log.producers.entries:
            writer = (partition.topic_id, partition.index, int(header.producer_id))
            if code is not NO_ERROR:
                self._rejected.add(writer, int(header.producer_epoch), int(header.base_sequence))
            elif not self._rejected.admit(writer, int(header.producer_epoch), int(header.base_sequence)):
                code = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
        if code is not NO_ERROR:
            part.error_message = SENTENCES.get(code)
            if code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                part.log_start_offset = partition.log.log_start_offset
        return code

    async def _decide_after(
        self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages, pause_s: float = 0.0
    ) -> None:
        """Continue the request once the coordinator has responded."""
        try:
            if pause_s > 0:
                await asyncio.sleep(pause_s)
            code = await self._follow_coordinator(frame, data)
        except Exception as error:  # a bug: close only this connection
            connection.close(f"a transactional produce request could not be processed: {error!r}")
            connection.unblock()
        else:
            _decide(connection, frame, data, produce, code)

    async def _follow_coordinator(self, frame: ProduceFrame, data: bytes) -> ErrorCode:
        """Query the current coordinator, and retry while it moves. Returns the error for the whole request, or NONE."""
        deadline_ms = self._clock.monotonic_ms() + COORDINATOR_MOVE_MS_MAX
        while True:
            code = NO_ERROR
            elsewhere = self._transactions.elsewhere.broker_of(frame.transactional_id or "")
            if elsewhere is not None:
                code = await self._ask_elsewhere(elsewhere, frame, data)
            elif frame.version >= IMPLICIT_JOIN_VERSION_MIN:
                code = await self._add(frame, data)
            is_moving = int(code) in _MOVING or not _MOVING.isdisjoint(frame.verdicts.values())
            if not is_moving or self._clock.monotonic_ms() >= deadline_ms:
                return code
            # A verdict is valid for one turn only.
            frame.verdicts = {}
            await asyncio.sleep(COORDINATOR_MOVE_PAUSE_S)

    async def _ask_elsewhere(self, broker_id: int, frame: ProduceFrame, data: bytes) -> ErrorCode:
        """Query the coordinator on another broker, and store its result for each partition in `frame`."""
        is_to_add = frame.version >= IMPLICIT_JOIN_VERSION_MIN
        deadline_ms = self._clock.monotonic_ms() + self._configuration[ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS]
        while missing := partitions_to_join(self._partitions, frame, data):
            partitions = [partition for partition, _ in missing]
            codes = await self._transactions.elsewhere.ask(
                broker_id, frame.transactional_id or "", _producer_of(missing), partitions, is_to_add=is_to_add
            )
            is_ending = ErrorCode.CONCURRENT_TRANSACTIONS in codes.values()
            if not is_ending or not is_to_add or self._clock.monotonic_ms() >= deadline_ms:
                frame.verdicts = {name: int(code) for name, code in codes.items()}
                break
            await asyncio.sleep(self._configuration[ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS] / 1000)
        return NO_ERROR

    async def _add(self, frame: ProduceFrame, data: bytes) -> ErrorCode:
        """Add the partitions, retrying with backoff while the previous transaction is still completing."""
        transactional_id = frame.transactional_id or ""
        missing = partitions_to_join(self._partitions, frame, data)
        if not missing:
            return NO_ERROR
        producer = _producer_of(missing)
        names = _names_of(missing)
        wait_ms = self._configuration[ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS]
        deadline_ms = self._clock.monotonic_ms() + self._configuration[ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS]
        while True:
            try:
                await self._transactions.ask(
                    transactional_id,
                    lambda shard, ticket, now: shard.add_partitions(ticket, transactional_id, producer, names, CLIENT_VERSION, now),
                )
                code = NO_ERROR
            except RequestRefused as refused:
                code = refused.code
            if code is not ErrorCode.CONCURRENT_TRANSACTIONS or self._clock.monotonic_ms() >= deadline_ms:
                return code
            await asyncio.sleep(wait_ms / 1000)


def _decide(connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages, code: ErrorCode) -> None:
    """Continue the request after the attempt to add its partitions. An error `code` fails the whole request."""
    try:
        if code is not NO_ERROR:
            frame.refusal_code = as_produce_says(code, frame)
        produce.decide(connection, frame, data)
    except Exception as error:  # as above
        connection.close(f"a transactional produce request could not be processed: {error!r}")
    finally:
        connection.unblock()


def _producer_of(missing: Missing) -> tuple[int, int]:
    return missing[0][1]


def _names_of(missing: Missing) -> frozenset[tuple[str, int]]:
    return frozenset([(partition.topic, partition.index) for partition, _ in missing])
