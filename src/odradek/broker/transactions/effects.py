"""Carries out the effects of the transaction coordinator's committed decisions: writing markers and allocating producer ids.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Coroutine
from typing import final

from odradek.base.errors import RequestRefused
from odradek.broker.coordinators.shard_runner import ShardRunner
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.quorum.producer_ids import ProducerIdSource
from odradek.broker.requests.purgatory import Purgatory
from odradek.broker.transactions.markers import TransactionMarkers
from odradek.broker.transactions.next_transaction import completion_key
from odradek.coordinator.transaction.shard import MarkersDue, ProducerIdNeeded, TransactionShard

log = logging.getLogger(__name__)


@final
class TransactionEffects:
    """`spawn(work)` runs `work` in the background, at most until the node stops."""

    __slots__ = ("_appends", "_markers", "_producer_ids", "_purgatory", "_spawn")

    def __init__(
        self,
        producer_ids: ProducerIdSource,
        appends: AppendTurn,
        purgatory: Purgatory,
        markers: TransactionMarkers,
        spawn: Callable[[Coroutine[None, None, None]], None],
    ) -> None:
        self._producer_ids = producer_ids
        self._appends = appends
        self._purgatory = purgatory
        self._markers = markers
        self._spawn = spawn

    def perform(self, runner: ShardRunner[TransactionShard], effect: object) -> None:
        """Write a transaction's markers, or allocate the producer id that is needed to abort it."""
        if isinstance(effect, MarkersDue):
            due = effect
            # Only consumers wait for the markers, so the producer's response is sent first.
            self._appends.after_responses(lambda: self._write_markers(runner, due))
        else:
            assert isinstance(effect, ProducerIdNeeded)
            self._spawn(self._abort_with_fresh_id(runner, effect.transactional_id))

    def _write_markers(self, runner: ShardRunner[TransactionShard], due: MarkersDue) -> None:
        self._markers.write_all(
            due,
            runner.partition.leader_epoch,
            lambda: _is_due(runner, due),
            lambda is_done: self._markers_written(runner, due, is_done),
        )

    def _markers_written(self, runner: ShardRunner[TransactionShard], due: MarkersDue, is_done: bool) -> None:
        if is_done:
            runner.act(lambda shard, now: shard.markers_written(due, now))
            self._purgatory.complete(completion_key(due.transactional_id))

    async def _abort_with_fresh_id(self, runner: ShardRunner[TransactionShard], transactional_id: str) -> None:
        try:
            producer_id = await self._producer_ids.next_id()
        except RequestRefused as refused:
            log.warning(
                "transaction has timed out and is not aborted yet", extra={"transactional_id": transactional_id, "reason": str(refused)}
            )
            return
        runner.act(lambda shard, now: shard.abort_timed_out(transactional_id, producer_id, now))


def _is_due(runner: ShardRunner[TransactionShard], due: MarkersDue) -> bool:
    """Whether the shard that ordered these markers is still active and still ending this transaction."""
    shard = runner.peek()
    return shard is not None and shard.is_ending(due)
