"""Inspects the offsets that a log suspects, and schedules the repairs of corrupt logs.

A log suspects an offset when a follower keeps fetching it, or when a read, a compaction or a coordinator fails on it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.broker.logs.healing.parts import HealingParts
from odradek.broker.logs.healing.peer_batches import RepairFailed
from odradek.broker.logs.healing.repair import Repair
from odradek.broker.logs.healing.replica_replacement import ReplicaReplacement
from odradek.broker.logs.inspection import Inspection, InspectionInterrupted, is_in_service
from odradek.broker.logs.scrub_state import ScrubState
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)

# Throttled and full followers also repeat their fetches, so inspections are limited by this pause.
INSPECTION_PAUSE_S: Final = 0.25
REPAIR_POLL_S: Final = 1.0
# After a crash, the ISR and the high watermark are stale at first, and would suggest that the whole replica must be replaced.
RECOVERY_PAUSE_MS: Final = 5_000
RETRY_PAUSES_MS: Final = Backoff(2_000, 600_000)


@final
class Healer:
    """Repairs one log at a time, and then calls `on_repaired`."""

    def __init__(self, parts: HealingParts, state: ScrubState, on_repaired: Callable[[Log], None]) -> None:
        self._parts = parts
        self._state = state
        self._on_repaired = on_repaired
        self._replacement = ReplicaReplacement(parts, state)
        # One offset for each log, or None for the whole log.
        self._suspects: dict[TopicPartition, int | None] = {}
        # For each corrupt log: when its next repair is due, and the pause before that.
        self._attempts: dict[TopicPartition, tuple[int, int]] = {}
        self._has_news = asyncio.Event()
        self._has_damage = asyncio.Event()

    async def restore(self) -> None:
        """Find the corrupt ranges that recovery has kept or an earlier run knew. This must finish before the broker serves."""
        self._parts.logs.on_suspect = self._on_suspect
        self._parts.logs.on_damage = self._on_damage
        self._state.load()
        for held in self._parts.logs:
            if held.damage:
                self._attempts[held.topic_partition] = (self._parts.clock.monotonic_ms() + RECOVERY_PAUSE_MS, 0)
        for topic, index, offset in self._state.corrupt:
            await self._inspect(TopicPartition(topic, index), offset)

    async def inspect_suspects(self) -> None:
        """Inspect the suspected offsets and save new findings, until cancelled."""
        while True:
            await self._has_news.wait()
            self._has_news.clear()
            await self._save()
            for name in list(self._suspects):
                await self._inspect(name, self._suspects.pop(name))
                await self._save()
                await asyncio.sleep(INSPECTION_PAUSE_S)

    async def repair_logs(self) -> None:
        """Repair corrupt logs until cancelled."""
        while True:
            self._has_damage.clear()
            for name, (due_ms, pause_ms) in list(self._attempts.items()):
                if due_ms <= self._parts.clock.monotonic_ms():
                    await self._attempt(name, RETRY_PAUSES_MS.after(pause_ms))
            await self._replacement.remove_replaced_logs()
            await self._save()
            if self._attempts or self._state.set_aside:
                await asyncio.sleep(REPAIR_POLL_S)
            else:
                await self._has_damage.wait()

    def _on_suspect(self, name: TopicPartition, offset: int | None) -> None:
        if offset is None or name not in self._suspects:
            self._suspects[name] = offset
        self._has_news.set()

    def _on_damage(self, name: TopicPartition) -> None:
        self._attempts.setdefault(name, (0, 0))
        self._has_damage.set()
        self._has_news.set()

    async def _inspect(self, name: TopicPartition, offset: int | None) -> None:
        held = self._parts.logs.get(name)
        if held is None:
            return
        for segment in list(held.segments) if offset is None else [held.segments.floor(offset)]:
            if segment is None or not is_in_service(held, segment):
                continue
            inspection = Inspection(held, segment, self._parts.pool)
            with suppress(InspectionInterrupted):
                if offset is None:
                    await inspection.verify_all()
                else:
                    await inspection.verify_around(offset)

    async def _attempt(self, name: TopicPartition, pause_ms: int) -> None:
        parts = self._parts
        # A read error may have been temporary.
        for offset in self._corrupt_offsets(name):
            await self._inspect(name, offset)
        partition = parts.partitions.get(name.topic, name.partition)
        if partition is not None:
            try:
                await Repair(partition, self._parts.brokers, self._replacement, parts.pool).run()
            except (RepairFailed, OSError, StorageFailure) as error:
                fields = {"partition": str(name), "reason": str(error), "retry_ms": pause_ms}
                log.warning("corrupt replica could not be repaired; retrying", extra=fields)
            else:
                self._on_repaired(partition.log)
        if self._corrupt_offsets(name):
            self._attempts[name] = (parts.clock.monotonic_ms() + pause_ms, pause_ms)
        else:
            del self._attempts[name]

    def _corrupt_offsets(self, name: TopicPartition) -> list[int]:
        held = self._parts.logs.get(name)
        return [] if held is None else [damage.first_offset for damage in held.known_damage()]

    async def _save(self) -> None:
        self._state.corrupt = [(name.topic, name.partition, offset) for name in self._attempts for offset in self._corrupt_offsets(name)]
        await self._state.save()
