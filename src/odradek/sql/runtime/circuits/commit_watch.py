"""Tells a circuit when a transaction has changed one of its tables. It waits in a long fetch, so an idle source costs no polling.

While each poll finds changes, that fetch would only repeat the follower's. The circuit then polls at the same pace without it.

This is only a hint. The follower decides what a version has, and the circuit also checks at intervals.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, Final, final

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.changes.commits.items import event_counts
from odradek.client import ConsumerRecord, TopicPartition
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.runtime.followed.source_follower import SourceFollower
from odradek.sql.runtime.server.services import Services

_READING: Final[dict[str, object]] = {"isolation.level": "read_committed", "auto.offset.reset": "latest", "fetch.max.wait.ms": 5_000}
_RETRIES_S: Final = Backoff(0.1, 1.0)
# More records than this count as a change without being decoded, and the rest of their backlog is skipped.
_DECODED_MAX: Final = 200
# The transactions of this time share a fetch or a poll.
_PAUSE_S: Final = 0.05
# The circuit starts to poll after a wait for a commit that was this short.
_PROMPT_S: Final = _PAUSE_S


@final
class CommitWatch:
    """`topic` is the source's transaction topic, and `tables` returns those whose changes count."""

    def __init__(self, services: Services, topic: str, follower: SourceFollower, tables: Callable[[], Collection[Source]]) -> None:
        self._services, self._topic, self._follower, self._tables = services, topic, follower, tables
        self._now_s = services.loop.time
        self._has_commit = asyncio.Event()
        # It is clear while the circuit polls instead.
        self._is_quiet = asyncio.Event()
        self._is_quiet.set()
        # When the last wait has ended, and whether it was short.
        self._woken_s = 0.0
        self._was_prompt = False
        # By the name of a table, its offsets after the last poll.
        self._offsets: dict[str, Mapping[int, int]] = {}

    def notify(self) -> None:
        """End the current or the next wait."""
        self._has_commit.set()

    async def wait(self, timeout_s: float) -> bool:
        """Return whether the tables are likely to have changed. The caller then polls, and calls `note_poll`."""
        started_s, is_busy = self._now_s(), not self._is_quiet.is_set()
        if is_busy:
            timeout_s = min(timeout_s, self._woken_s + _PAUSE_S - started_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._has_commit.wait()
        self._woken_s = self._now_s()
        self._was_prompt = is_busy or self._woken_s - started_s < _PROMPT_S
        has_commit = self._has_commit.is_set()
        self._has_commit.clear()
        return has_commit or is_busy

    def note_poll(self) -> None:
        version, previous = self._follower.version, self._offsets
        states = {} if version is None else version.tables
        self._offsets = {table.name: states[table.name].snapshot.offsets for table in self._tables() if table.name in states}
        if self._was_prompt and self._offsets != previous:
            self._is_quiet.clear()
        else:
            self._is_quiet.set()

    async def run(self) -> None:
        """Run this until it is cancelled."""
        for delay_s in _RETRIES_S.delays():
            # The follower reports an outage.
            with suppress(OdradekError, TimeoutError):
                if await self._services.cluster.partitions([self._topic]):
                    await self._watch()
            await asyncio.sleep(delay_s)

    async def _watch(self) -> None:
        partition, services = TopicPartition(self._topic, 0), self._services
        reader_of = cache(lambda format_name: services.formats.part_reader(FormatSpec(format_name), self._topic, False))
        async with services.cluster.new_consumer(extra=_READING) as consumer:
            await consumer.assign([partition])
            await consumer.position(partition)
            self.notify()
            while True:
                if not self._is_quiet.is_set():
                    await self._is_quiet.wait()
                    consumer.seek(partition, max(await consumer.position(partition), self._follower.read_position.transactions))
                records = await consumer.get_many(_DECODED_MAX)
                is_backlog = len(records) == _DECODED_MAX
                if is_backlog:
                    await consumer.seek_to_end()
                    await consumer.position(partition)
                if is_backlog or await asyncio.to_thread(_has_change, records, self._tables(), reader_of):
                    self.notify()
                await asyncio.sleep(_PAUSE_S)


def _has_change(records: Sequence[ConsumerRecord], tables: Collection[Source], reader_of: Callable[[str], Callable[..., Any]]) -> bool:
    """This may block on the registry. A record that cannot be decoded counts as a change."""
    collections = {table.upstream.collection for table in tables if table.upstream is not None}
    if not collections:
        return False
    try:
        read = reader_of(next(iter(tables)).value_format.name)
        values = (read(record.value or b"", record.headers)[1] for record in records)
        return any(value["status"] != "BEGIN" and not collections.isdisjoint(event_counts(value)) for value in values)
    except OdradekError, AttributeError, KeyError, TypeError, ValueError:
        return True
