"""Transactional Produce: partitions join the transaction before anything is written, where the producer does not announce them (version 12
and newer), and are verified where it does and the coordinator is on another broker.

Usually the coordinator is here and has nothing against it: then the partitions are added, and the batches written, in the turn in which
they came. A transaction that is just ending is given a moment. Between the look at the coordinator's state and the staging of the
batch nothing else runs, so no marker can come between them.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.error_codes import NO_ERROR, ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.broker.produce.transaction_gate import IMPLICIT_JOIN_VERSION_MIN, TransactionGate
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.transactions.verification import as_produce_says, partitions_to_join, refusal
from odradek.config.broker.log_settings import TRANSACTION_PARTITION_VERIFICATION_ENABLE
from odradek.config.broker.transaction_settings import ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS, ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS
from odradek.coordinator.shard import Response, code_of
from odradek.net.frame_connection import FrameConnection
from odradek.records.header import BatchHeader

if TYPE_CHECKING:
    from odradek.broker.transactions.coordinator import TransactionCoordinator

# The transaction version of a producer that does not announce its partitions.
CLIENT_VERSION: Final = 2

# Refusals that a code alone says too little about.
SENTENCES: Final = {
    ErrorCode.INVALID_TXN_STATE: "The partition was not added to the transaction.",
    ErrorCode.NOT_ENOUGH_REPLICAS: "Whether the partition was added to the transaction cannot be found out now.",
}

Missing = list[tuple[Partition, tuple[int, int]]]


@final
class TransactionalProduce(TransactionGate):
    """What Produce asks of the transactions of one node."""

    __slots__ = ("_clock", "_configuration", "_partitions", "_transactions")

    def __init__(
        self, transactions: TransactionCoordinator, partitions: PartitionRegistry, configuration: DynamicConfiguration, clock: Clock
    ) -> None:
        self._transactions = transactions
        self._partitions = partitions
        self._configuration = configuration
        self._clock = clock

    def joins(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> bool:
        """Where the producer's transaction does not know of all partitions yet, have it know of them and decide the request then.

        Its connection's next request waits so long. False where the transaction knows of all.
        """
        self._transactions.expect_next_step()
        elsewhere = self._transactions.elsewhere.broker_of(frame.transactional_id or "")
        if frame.version < IMPLICIT_JOIN_VERSION_MIN and (
            elsewhere is None or not self._configuration[TRANSACTION_PARTITION_VERIFICATION_ENABLE]
        ):
            # The producer has announced its partitions, and `refusal` can look whether it has.
            return False
        missing = partitions_to_join(self._partitions, frame, data)
        if not missing:
            return False
        connection.is_blocked = True
        if elsewhere is not None:
            self._transactions.spawn(
                self._decide_after(partial(self._ask_elsewhere, elsewhere, frame, data), connection, frame, data, produce)
            )
            return True
        transactional_id = frame.transactional_id or ""
        producer = _producer_of(missing)
        names = _names_of(missing)

        def go_on(response: Response) -> None:
            code = code_of(response)
            if code is ErrorCode.CONCURRENT_TRANSACTIONS:
                self._transactions.spawn(self._decide_after(partial(self._add, frame, data), connection, frame, data, produce))
            else:
                _decide(connection, frame, data, produce, code)

        if not self._transactions.decide(
            transactional_id,
            lambda shard, ticket, now: shard.add_partitions(ticket, transactional_id, producer, names, CLIENT_VERSION, now),
            go_on,
        ):
            self._transactions.spawn(self._decide_after(partial(self._add, frame, data), connection, frame, data, produce))
        return True

    def refusal(self, frame: ProduceFrame, partition: Partition, header: BatchHeader, part: ProducedPart) -> int:
        """Why a transactional batch may not be written, 0 if it may; with a sentence in `part` where the code needs one."""
        code = refusal(self._transactions, self._configuration, frame, partition, header)
        if code is not NO_ERROR:
            part.error_message = SENTENCES.get(code)
        return code

    async def _decide_after(
        self,
        ask: Callable[[], Coroutine[object, None, ErrorCode]],
        connection: FrameConnection,
        frame: ProduceFrame,
        data: bytes,
        produce: ProduceStages,
    ) -> None:
        """Decide the request when the coordinator has said what it has to; `ask` gives why all of it is refused, or NONE."""
        try:
            code = await ask()
        except Exception as error:  # a bug: this connection ends, everybody else goes on
            connection.close(f"a transactional produce request could not be decided: {error!r}")
            connection.unblock()
        else:
            _decide(connection, frame, data, produce, code)

    async def _ask_elsewhere(self, broker_id: int, frame: ProduceFrame, data: bytes) -> ErrorCode:
        """Ask the coordinator, which is on another broker: what it says of each partition goes into `frame`."""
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
        """Add the partitions; a transaction that is just ending is given a moment, as a broker does for its clients."""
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
    """Decide the request after its partitions were added or not; a refusal is the response to all of it."""
    try:
        if code is not NO_ERROR:
            frame.refusal_code = as_produce_says(code, frame)
        produce.decide(connection, frame, data)
    except Exception as error:  # as above
        connection.close(f"a transactional produce request could not be decided: {error!r}")
    finally:
        connection.unblock()


def _producer_of(missing: Missing) -> tuple[int, int]:
    return missing[0][1]


def _names_of(missing: Missing) -> frozenset[tuple[str, int]]:
    return frozenset([(partition.topic, partition.index) for partition, _ in missing])
