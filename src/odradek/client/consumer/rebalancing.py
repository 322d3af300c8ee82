"""Carries out the consumer's side of a rebalance: the auto-commit, the application's callbacks, and the change of the assignment.

A rebalance runs in a separate task that a poll starts and waits for. It therefore completes even if the poll is cancelled, and no record
is delivered before it has. If a callback raises, the rebalance continues, and the poll raises the error afterwards.

A poll waits for callbacks beyond its timeout, so that they do not run concurrently with the code that polls. It does not wait that long
for the auto-commit, which needs a broker; the rebalance then resumes with the next poll.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Awaitable, Callable, Collection
from contextvars import ContextVar
from typing import Final, Protocol, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.subscription import OnPartitions
from odradek.client.runtime.loop_time import TIMER_S
from odradek.client.runtime.signals import Signal, first_of

log = logging.getLogger("odradek.client")

# `first_of` needs a timeout; a wait without a deadline is repeated at this interval.
_WAIT_S: Final = 3_600.0
# Identifies the callback invocation that the current code belongs to, also in tasks that the callback starts.
_INVOCATION: Final[ContextVar[object | None]] = ContextVar("odradek_rebalance_callback", default=None)


class Processing(Protocol):
    """Work on records that continues between polls."""

    async def before_revoking(self, revoked: Collection[TopicPartition]) -> None: ...

    async def before_losing(self, lost: Collection[TopicPartition]) -> None: ...


@final
class ConsumerRebalancing:
    """Runs one step at a time. `start` and `wait` are for the consumer; `take`, `revoke` and `lose` are for its group member."""

    def __init__(
        self, positions: Positions, commit: Callable[[], Awaitable[None]], on_change: Callable[[], None], is_lost: Callable[[], bool]
    ) -> None:
        """`commit` is called before partitions are revoked, and `on_change` after the assignment has changed."""
        self.on_assigned: OnPartitions | None = None
        self.on_revoked: OnPartitions | None = None
        self.on_lost: OnPartitions | None = None
        # Set while `Consumer.process` runs. It replaces `commit`.
        self.processing: Processing | None = None
        self._positions = positions
        self._commit = commit
        self._on_change = on_change
        self._is_lost = is_lost
        self._task: asyncio.Task[None] | None = None
        self._error: BaseException | None = None
        self._invocation: object | None = None
        self._is_committing = False
        self._waiters_count = 0
        self._progress = Signal()
        self._waiter_arrived = Signal()

    @property
    def is_running(self) -> bool:
        return self._task is not None

    @property
    def is_current_task(self) -> bool:
        """Whether the caller runs in the rebalance task, and so would wait for itself."""
        return self._task is not None and asyncio.current_task() is self._task

    @property
    def is_in_callback(self) -> bool:
        """Whether the caller is a running callback, or a task that one has started and may be waiting for."""
        return self._invocation is not None and _INVOCATION.get() is self._invocation

    @property
    def is_poll_waiting_for_commit(self) -> bool:
        return self._is_committing and self._waiters_count > 0

    def start(self, step: Callable[[], Awaitable[None]]) -> None:
        """Run `step` in the rebalance task."""
        assert self._task is None, "one step at a time"
        self._task = asyncio.create_task(self._run(step), name="rebalance")
        self._task.add_done_callback(self._on_done)

    async def wait(self, deadline_s: float | None) -> bool:
        """Wait until no step is running. Return False if the deadline passes during the auto-commit."""
        self._waiters_count += 1
        self._waiter_arrived.set()
        try:
            while self._task is not None:
                left_s = _WAIT_S
                if self._is_committing and deadline_s is not None:
                    left_s = deadline_s - asyncio.get_running_loop().time()
                    if left_s < TIMER_S:
                        # The commit needs turns of the loop even if the application only polls with a timeout of 0.
                        await asyncio.sleep(0)
                        if self._is_committing:
                            return False
                        continue
                self._progress.clear()
                await first_of([self._progress], left_s)
            return True
        finally:
            self._waiters_count -= 1

    def raise_error(self) -> None:
        """Raise the first error of a step or callback since the previous call, if there was one."""
        if self._error is not None:
            error, self._error = self._error, None
            raise error

    async def cancel(self) -> None:
        """Abandon the running step, because the consumer is being torn down."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    async def _run(self, step: Callable[[], Awaitable[None]]) -> None:
        try:
            await step()
        except Exception as error:
            self._remember(error)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        self._progress.set()

    # The steps of a member

    async def take(self, partitions: Collection[TopicPartition], added: Collection[TopicPartition]) -> None:
        """`partitions` is the whole assignment; `added` is the new part of it."""
        self._positions.assign(sorted(partitions))
        self._on_change()
        await self._call(self.on_assigned, added)

    async def revoke(self, partitions: Collection[TopicPartition]) -> None:
        """Hand these partitions over, after an auto-commit."""
        log.info("revoking partitions", extra={"partitions": ",".join(map(str, sorted(partitions)))})
        await self.commit_first(partitions)
        await self._call(self.on_lost if self._is_lost() else self.on_revoked, partitions)
        self._drop(partitions)

    async def lose(self, partitions: Collection[TopicPartition]) -> None:
        """Drop these partitions without a commit: other members may already own them."""
        if self.processing is not None:
            await self.processing.before_losing(partitions)
        await self._call(self.on_lost, partitions)
        self._drop(partitions)

    async def commit_first(self, revoked: Collection[TopicPartition]) -> None:
        """Auto-commit. If the poll has returned meanwhile, wait for the next one."""
        self._is_committing = True
        self._progress.set()
        try:
            if self.processing is None:
                await self._commit()
            else:
                await self.processing.before_revoking(revoked)
        finally:
            self._is_committing = False
        while not self._waiters_count:
            self._waiter_arrived.clear()
            await first_of([self._waiter_arrived], _WAIT_S)

    def _drop(self, partitions: Collection[TopicPartition]) -> None:
        self._positions.assign([one for one in self._positions if one not in partitions])
        self._on_change()

    async def _call(self, callback: OnPartitions | None, partitions: Collection[TopicPartition]) -> None:
        if callback is None or not partitions:
            return
        self._invocation = object()
        token = _INVOCATION.set(self._invocation)
        try:
            outcome = callback(frozenset(partitions))
            if inspect.isawaitable(outcome):
                await outcome
        except GeneratorExit:
            raise
        except BaseException as error:  # also SystemExit, which has to reach the application through its poll
            if isinstance(error, asyncio.CancelledError) and self._task is not None and self._task.cancelling():
                raise
            self._remember(error)
        finally:
            self._invocation = None
        _INVOCATION.reset(token)

    def _remember(self, error: BaseException) -> None:
        if self._error is None:
            self._error = error
        elif error is not self._error:
            log.warning("a rebalance failed again before a poll raised its first error", exc_info=error)
