"""One Kafka transaction for the commits of several workers.

Each worker has run its operators before it adds its share, so an operator's failure never reaches the transaction. The transaction sends
each worker's offsets with that worker's group membership, so every group fences its evicted members as usual.

The *host* is the worker whose producer writes the transaction. There is thus no further transactional id, and the host's restart aborts
what a killed process has left open. If any step fails, all workers get an error and return to their last commit.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Final, final

from odradek.client import ClientError, GroupMembership, OffsetAndMetadata, TopicPartition
from odradek.client.runtime.signals import Signal, first_of
from odradek.streams.runtime.checks.history_guard import HistoryGuard, WritesLost
from odradek.streams.runtime.record_writer import RecordWriter

# The transaction starts without the workers that are still awaited if none has arrived for this long.
_ARRIVAL_S_MAX: Final = 0.2
# One worker's unavailable topic or coordinator delays the others by at most this time.
WRITE_S_MAX: Final = 5.0
_TICK_S: Final = 0.1


class SharedCommitFailed(ClientError):
    """The cause may belong to another worker. A commit that this worker makes alone shows whether it does."""


@dataclass(slots=True, kw_only=True)
class Share:
    """One worker's part of the transaction. The worker with the lowest `rank` is the host."""

    rank: int
    writer: RecordWriter
    history: HistoryGuard
    identity: GroupMembership
    send_output: Callable[[], Awaitable[None]]
    # Waits until the output is written, and returns the offsets that have changed.
    flush_output: Callable[[], Awaitable[dict[TopicPartition, OffsetAndMetadata]]]
    send_positions: Callable[[Mapping[TopicPartition, OffsetAndMetadata]], Awaitable[None]]
    # Sent if no offset has changed, because only offsets make the coordinator check the membership.
    committed: Mapping[TopicPartition, OffsetAndMetadata]
    offsets: dict[TopicPartition, OffsetAndMetadata] = field(default_factory=dict)


@final
class SharedCommit:
    """Collects shares while `is_open`, and then commits them."""

    def __init__(self, awaited_ranks: set[int]) -> None:
        self.is_open = True
        self._awaited_ranks = awaited_ranks
        self._shares: dict[int, Share] = {}
        self._arrival = Signal()
        self._task = asyncio.create_task(self._run(), name="shared commit")

    def stop_awaiting(self, rank: int) -> None:
        if rank in self._awaited_ranks:
            self._awaited_ranks.remove(rank)
            self._arrival.set()

    async def add(self, share: Share) -> bool:
        """Wait for the commit. Return False if no other worker has arrived; nothing was written then.

        Raises:
            SharedCommitFailed: the transaction did not commit, or its outcome is unknown.
            WritesLost: the cluster has lost an earlier commit.
        """
        assert self.is_open
        self._shares[share.rank] = share
        self.stop_awaiting(share.rank)
        try:
            await asyncio.wait([self._task])
        except asyncio.CancelledError:
            await self._withdraw(share)
            raise
        if self._task.cancelled():
            raise SharedCommitFailed("another application was closed during a shared commit")
        error = self._task.exception()
        if isinstance(error, WritesLost):
            raise WritesLost(str(error)) from error
        if error is not None:
            reason = str(error) or f"it took more than {WRITE_S_MAX:g} s"
            raise SharedCommitFailed(f"a commit that was shared with other applications has failed: {reason}") from error
        return self._task.result()

    async def _withdraw(self, share: Share) -> None:
        """A cancelled worker closes without a commit."""
        if self.is_open:
            del self._shares[share.rank]
        else:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _run(self) -> bool:
        while self._awaited_ranks:
            self._arrival.clear()
            await first_of([self._arrival], _ARRIVAL_S_MAX)
            if not self._arrival.is_set:
                break
        self.is_open = False
        if len(self._shares) < 2:
            return False
        await _commit([self._shares[rank] for rank in sorted(self._shares)])
        return True


async def _commit(shares: list[Share]) -> None:
    host = shares[0].writer
    histories = [share.history for share in shares]
    with ExitStack() as stack:
        async with _write_timeout():
            await HistoryGuard.check_together(histories)
            await host.forget_closed_guests()
            for guest in shares[1:]:
                stack.enter_context(host.hosting(guest.writer))
            # One at a time, each new topic would take its own metadata request, and each send its own turn of the sender.
            await _run_concurrently([share.send_output() for share in shares])
            for share in shares:
                share.offsets = await share.flush_output()
            await _run_concurrently([share.send_positions(share.offsets) for share in shares])
            for share in shares:
                await share.writer.flush()
            await HistoryGuard.check_together(histories)
            await host.producer.send_groups_to_transaction([(share.offsets or share.committed, share.identity) for share in shares])
        await host.end_transaction()


@asynccontextmanager
async def _write_timeout() -> AsyncIterator[None]:
    """Count the time in ticks, so that a long batch of another application on this event loop does not use it up."""

    async def expire(timeout: asyncio.Timeout) -> None:
        for _ in range(round(WRITE_S_MAX / _TICK_S)):
            await asyncio.sleep(_TICK_S)
        timeout.reschedule(0)

    async with asyncio.timeout(None) as timeout:
        expiring = asyncio.create_task(expire(timeout), name="shared commit timeout")
        try:
            yield
        finally:
            expiring.cancel()


async def _run_concurrently(steps: list[Awaitable[None]]) -> None:
    """Raise the first error only after all steps have ended, so that none uses the host's producer later."""
    for outcome in await asyncio.gather(*steps, return_exceptions=True):
        if outcome is not None:
            raise outcome
