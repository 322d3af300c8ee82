"""Replaces a whole corrupt replica when no patch is possible: the others have compacted the range differently, or never received it.

Mixing two states of compaction could restore deleted keys and aborted records. So the replica withdraws, verifies the leader's log, renames
its own log to `-stray`, and replicates from the start. The renamed log is removed only when the replica is back in the ISR.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.broker.logs.disk_pool import run_in_pool
from odradek.broker.logs.healing.parts import HealingParts
from odradek.broker.logs.healing.peer_batches import PeerBatches, RepairFailed
from odradek.broker.logs.healing.segment_patch import require_space
from odradek.broker.logs.scrub_state import ScrubState
from odradek.broker.replicas.partition import Partition
from odradek.storage.files.names import STRAY_DIRECTORY_SUFFIX

log = logging.getLogger(__name__)

POLL_S: Final = 1.0
WITHDRAWAL_POLLS_MAX: Final = 10
# A follower that was stuck at the corrupt batch may have to catch up before this replica leaves the ELR.
ELR_POLLS_MAX: Final = 600


@final
class ReplicaReplacement:
    def __init__(self, parts: HealingParts, state: ScrubState) -> None:
        self._parts = parts
        self._state = state

    async def replace(self, partition: Partition) -> None:
        """Raises RepairFailed or StorageFailure. The replica then returns with its old log."""
        if partition.is_withdrawn:
            # Its return may be in flight, and would let it into the ISR with an empty log.
            raise RepairFailed("the replica is withdrawn for another reason")
        partition.is_being_replaced = True
        self._parts.partitions.has_new_withdrawal = True
        try:
            await _wait_for(partition, lambda: partition.is_withdrawn, WITHDRAWAL_POLLS_MAX)
            # As a follower, the replica first truncates a corrupt batch that no other replica has received.
            await asyncio.sleep(POLL_S)
            await _wait_for(partition, lambda: not partition.log.known_damage() or _is_dispensable(partition), ELR_POLLS_MAX)
            if partition.log.known_damage():
                with self._parts.fetchers.paused(partition):
                    await self._verify_leader(partition)
                    await self._start_empty(partition)
                await self._state.save()
        finally:
            partition.is_being_replaced = False

    async def remove_replaced_logs(self) -> None:
        """Remove the renamed logs whose replicas are in sync again."""
        parts = self._parts
        for path, (topic, index) in list(self._state.set_aside.items()):
            registration = parts.metadata.image.topics.partition(topic, index)
            if registration is None or parts.node_id not in registration.replicas or not path.endswith(STRAY_DIRECTORY_SUFFIX):
                # No copy will complete, so the directory stays, like any other stray log.
                del self._state.set_aside[path]
            elif parts.node_id in registration.isr and len(registration.isr) > 1:
                with suppress(OSError):
                    await asyncio.get_running_loop().run_in_executor(parts.pool, parts.logs.filesystem.remove_tree, path)
                    del self._state.set_aside[path]
                    log.info("replica is in sync again, and its damaged log is removed", extra={"directory": path})

    async def _verify_leader(self, partition: Partition) -> None:
        held, registration = partition.log, partition.registration
        require_space(held, held.size)
        await PeerBatches(
            self._parts.brokers, partition.leader_id, partition, held.local_log_start_offset, held.high_watermark
        ).total_size()
        # An Apache Kafka leader may have proposed this replica for the ISR after its last fetch.
        await asyncio.sleep(POLL_S)
        if partition.registration != registration or not partition.is_being_replaced or partition.is_stopped or held.is_offline:
            raise RepairFailed("the partition has changed while the leader's log was verified")

    async def _start_empty(self, partition: Partition) -> None:
        parts = self._parts
        parts.partitions.set_aside(partition)
        self._state.set_aside[partition.log.directory] = (partition.topic, partition.index)
        await run_in_pool(parts.logs.forget_former_logs(), parts.pool)
        parts.partitions.start_empty(partition)
        fields = {"partition": str(partition.topic_partition), "renamed_to": partition.log.directory}
        log.warning("corrupt replica is copied again from its leader", extra=fields)


def _is_dispensable(partition: Partition) -> bool:
    """Whether no clean election can choose this replica."""
    registration = partition.registration
    if registration is None or not registration.has_leader:
        return False
    return partition.is_withdrawn and partition.node_id not in registration.eligible_leader_replicas


async def _wait_for(partition: Partition, condition: Callable[[], bool], polls_max: int) -> None:
    for _ in range(polls_max):
        if partition.is_stopped or not partition.is_being_replaced:
            break
        if condition():
            return
        await asyncio.sleep(POLL_S)
    raise RepairFailed("the replica must be copied again, but the other replicas cannot continue without it")
