"""The transaction coordinator of this node.

The logic is in `coordinator.transaction`. This module connects it to the node's settings and to a `CoordinatorDriver`. `effects` does the
work that follows a committed outcome.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.broker.coordinators.lazy import LazyCoordinator
from odradek.broker.requests.later import Later
from odradek.broker.transactions.next_transaction import HeldRequest, completion_key
from odradek.broker.transactions.remote_coordinators import RemoteCoordinators
from odradek.config.broker import transaction_settings as setting
from odradek.config.broker.node_settings import NODE_ID
from odradek.controller.topic_names import TRANSACTION_STATE_TOPIC
from odradek.coordinator.shard import Moment, Outcome, Refusal, Response, Ticket
from odradek.records.builder import NO_SEQUENCE
from odradek.records.compression import Codec

if TYPE_CHECKING:
    from odradek.broker.coordinators.driver import CoordinatorDriver
    from odradek.broker.coordinators.parts import CoordinatorParts
    from odradek.broker.coordinators.shard_runner import ShardRunner
    from odradek.broker.quorum.producer_ids import ProducerIdSource
    from odradek.broker.transactions.markers import TransactionMarkers
    from odradek.coordinator.group.shard import GroupShard
    from odradek.coordinator.transaction.shard import TransactionShard

# How long a state change waits for replication. Kafka has no dedicated setting (`TransactionStateManager`, request.timeout.ms).
COMMIT_TIMEOUT_MS = 30_000


@final
class TransactionCoordinator(LazyCoordinator["TransactionShard"]):
    """Coordinates the transactional ids whose `__transaction_state` partition this node leads."""

    def __init__(
        self, parts: CoordinatorParts, producer_ids: ProducerIdSource, groups_at: Callable[[int], ShardRunner[GroupShard] | None]
    ) -> None:
        """See `TransactionMarkers` for `groups_at`."""
        super().__init__(TRANSACTION_STATE_TOPIC, parts)
        self._producer_ids = producer_ids
        self._groups_at = groups_at
        # The coordinators on other brokers.
        self.elsewhere = RemoteCoordinators(parts.channels, parts.metadata, parts.settings[NODE_ID])
        self._markers: TransactionMarkers | None = None
        self._at_work: set[asyncio.Task[None]] = set()
        self._is_closed = False

    @property
    def markers(self) -> TransactionMarkers:
        """The transaction marker writer, created on first use."""
        if self._markers is None:
            from odradek.broker.transactions.markers import TransactionMarkers

            self._markers = TransactionMarkers(self._parts, self._groups_at, self._retry_later)
        return self._markers

    async def producer_id_for(self, transactional_id: str) -> int:
        """Return a new producer id if `transactional_id` may need one, and -1 otherwise.

        Raises:
            RequestRefused: its coordinator is not on this node, or the controller cannot allocate ids now.
        """
        return await self._producer_ids.next_id() if self.peek(transactional_id).needs_producer_id(transactional_id) else NO_PRODUCER_ID

    def ends_with_other_producer_id(self, transactional_id: str) -> bool:
        """Whether ending the transaction under transaction version 2 needs a new producer id. False if the shard is not active here."""
        shard = self.peek_or_none(transactional_id)
        transaction = None if shard is None else shard.get(transactional_id)
        return transaction is not None and transaction.is_epoch_exhausted

    def decide_for_producer(
        self, transactional_id: str, question: Callable[[TransactionShard, Ticket, Moment], Outcome], then: Callable[[Response], None]
    ) -> bool:
        """As `decide`, after a short wait if the id's previous transaction is still completing (`next_transaction`).

        Not for another broker's request, which would delay the markers that follow it on its connection.
        """
        if not self._is_completing(transactional_id):
            return self.decide(transactional_id, question, then)

        def resume() -> None:
            if not self.decide(transactional_id, question, then):
                then(Refusal(self.why_inactive(transactional_id)))

        self._hold(transactional_id, resume)
        return True

    async def wait_for_completion(self, transactional_id: str) -> None:
        """The wait of `decide_for_producer`, for a handler that calls `ask`."""
        if self._is_completing(transactional_id):
            resumed: Later[None] = Later()
            self._hold(transactional_id, lambda: resumed.give(None))
            await resumed

    def _is_completing(self, transactional_id: str) -> bool:
        shard = self.peek_or_none(transactional_id)
        return shard is not None and shard.is_completing(transactional_id)

    def _hold(self, transactional_id: str, resume: Callable[[], None]) -> None:
        parts = self._parts
        deadline_ms = parts.clock.monotonic_ms() + parts.configuration[setting.ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS]
        parts.purgatory.park(HeldRequest(resume), (completion_key(transactional_id),), deadline_ms)

    def expect_next_step(self) -> None:
        """Hint that a producer is mid-transaction and will send its next request as soon as it has this response."""
        self._parts.appends.expect_request()

    def peek(self, transactional_id: str) -> TransactionShard:
        """Return the shard that owns `transactional_id`, for reading.

        Raises:
            RequestRefused: the shard is loading, or is not on this node.
        """
        return self._present_driver().peek(transactional_id)

    def why_inactive(self, transactional_id: str) -> ErrorCode:
        """The error for a transactional id that `decide` has not accepted."""
        try:
            self.peek(transactional_id)
        except RequestRefused as refused:
            return refused.code
        return ErrorCode.NOT_COORDINATOR

    def is_committed(self, transactional_id: str) -> bool:
        """Whether a known id's present state is durable on the ISR. Raises RequestRefused if this node does not coordinate it."""
        driver = self._present_driver()
        return driver.peek(transactional_id).is_committed(transactional_id, driver.high_watermark_of(transactional_id))

    def verify_partition(self, transactional_id: str, producer: tuple[int, int], partition: tuple[str, int]) -> ErrorCode:
        """NONE if `producer` (id and epoch) has added `partition` to its current transaction, as far as this node can tell."""
        try:
            driver = self._present_driver()
            shard, high_watermark = driver.peek(transactional_id), driver.high_watermark_of(transactional_id)
        except RequestRefused as refused:
            return refused.code
        return shard.verify_partition(transactional_id, producer, partition, high_watermark)

    def close(self) -> None:
        """Stop the coordinator. The next coordinator rewrites any markers that are still pending."""
        super().close()
        self._is_closed = True
        for task in self._at_work:
            task.cancel()

    def _make_driver(self) -> CoordinatorDriver[TransactionShard]:
        from odradek.broker.coordinators.driver import CoordinatorDriver
        from odradek.broker.coordinators.shard_runner import RunnerParts
        from odradek.broker.transactions.effects import TransactionEffects
        from odradek.coordinator.transaction.records import RECORD_TYPES
        from odradek.coordinator.transaction.settings import TransactionSettings
        from odradek.coordinator.transaction.shard import TransactionShard

        parts = self._parts
        configuration = parts.configuration
        runner_parts = RunnerParts(
            clock=parts.clock,
            pool=parts.pool,
            purgatory=parts.purgatory,
            appends=parts.appends,
            record_types=RECORD_TYPES,
            commit_timeout_ms=lambda: COMMIT_TIMEOUT_MS,
            load_bytes_max=parts.settings[setting.TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE],
            compression=Codec.NONE,
            base_sequence=NO_SEQUENCE,
            # Kafka's coordinator stops loading at such a record and serves with the earlier ones. The later ones are just as valid.
            skips_unreadable_records=True,
        )

        def read_settings() -> TransactionSettings:
            return TransactionSettings(
                timeout_ms_max=configuration[setting.TRANSACTION_MAX_TIMEOUT_MS],
                abort_interval_ms=configuration[setting.TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS],
                id_expiration_ms=configuration[setting.TRANSACTIONAL_ID_EXPIRATION_MS],
                id_expiration_interval_ms=configuration[setting.TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS],
                is_two_phase_commit_enabled=configuration[setting.TRANSACTION_TWO_PHASE_COMMIT_ENABLE],
            )

        settings = configuration.derived(read_settings)
        return CoordinatorDriver(
            self._topic,
            lambda index: TransactionShard(settings),
            parts.partitions,
            runner_parts,
            parts.tasks,
            parts.loop.call_later,
            TransactionEffects(self._producer_ids, parts.appends, parts.purgatory, self.markers, self.spawn).perform,
        )

    def spawn(self, work: Coroutine[None, None, None]) -> None:
        """Run `work` in the background, at most until the node stops."""
        task = self._parts.tasks.create_task(work, name="transaction")
        self._at_work.add(task)
        task.add_done_callback(self._at_work.discard)

    def _retry_later(self, delay_s: float, retry: Callable[[], None]) -> None:
        self._parts.loop.call_later(delay_s, lambda: None if self._is_closed else retry())
