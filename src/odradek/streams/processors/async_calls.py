"""Operators whose function is a coroutine function.

Calls for different keys run concurrently, and calls for one key run one after the other. Results are forwarded in input order, so
downstream operators see the same sequence however long each call takes. `runtime/async_operators.py` decides what a commit waits for.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Hashable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeAlias, final

from odradek.client import Retry
from odradek.client.processing.core.scheduler import Job, Scheduler
from odradek.client.processing.errors import requested_wait_s
from odradek.client.processing.failure_log import RetryLog
from odradek.client.runtime.signals import Signal, first_of
from odradek.streams.context import SavedContext, logger
from odradek.streams.processors.node import NodeContext, Operator, Process
from odradek.streams.records import RawRecord, RecordMetadata

Results: TypeAlias = Sequence[tuple[Any, Any]]
# Takes the key, the value and the record's metadata, and returns the keys and values to forward.
AsyncFunction: TypeAlias = Callable[[Any, Any, RecordMetadata], Awaitable[Results]]

# Calls may finish ahead of a slow one until this many times `concurrency` records are in progress.
_WINDOW_FACTOR: Final = 2
# A wait for the next finished call is repeated at this interval.
WAIT_S: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class CallPolicy:
    """`concurrency` applies to each task. An attempt that takes longer than `timeout_ms` fails with TimeoutError."""

    concurrency: int
    timeout_ms: int
    retry: Retry | None


def async_operator(function: AsyncFunction, policy: CallPolicy) -> Operator:
    def operator(node: NodeContext) -> Process:
        calls = AsyncCalls(node, function, policy)
        node.on_drain, node.on_close = calls, calls.close
        return calls.submit

    return operator


class _Call(Job):
    __slots__ = ("context", "error", "group", "key", "metadata", "results", "value")

    def __init__(self, key: Any, value: Any, metadata: RecordMetadata, context: SavedContext, group: _Group) -> None:
        super().__init__(_lane(key))
        self.key = key
        self.value = value
        self.metadata = metadata
        self.context = context
        self.group = group
        self.results: Results = ()
        self.error: BaseException | None = None


@dataclass(slots=True, eq=False)
class _Group:
    """Calls whose results are forwarded together. In a replayable operator, these are all calls of one input record."""

    record: RawRecord | None
    calls: list[_Call] = field(default_factory=list)
    unfinished_count: int = 0


@final
class AsyncCalls:
    """The unfinished records of one operator in one task. `changed` is set when a call finishes."""

    def __init__(self, node: NodeContext, function: AsyncFunction, policy: CallPolicy) -> None:
        self.node = node
        self.changed = Signal()
        # True if the runtime's event loop runs the calls. Otherwise, as in the test driver, draining the operator does.
        self.is_adopted = False
        # True if a record has no effect until its results are forwarded, so that it can be read again instead of being waited for.
        self.is_replayable = False
        # While this is set, no call starts.
        self.is_halted = False
        self._function = function
        self._policy = policy
        self._scheduler = Scheduler[_Call](policy.concurrency)
        self._groups: dict[_Group, None] = {}
        self._call_count = 0
        self._unfinished_count = 0
        self._running: dict[asyncio.Task[Results], None] = {}
        self._retry_timers: dict[_Call, asyncio.TimerHandle] = {}
        self._retry_log = RetryLog(logger)
        self._rng = random.Random(f"{node.context.task_id} {node.name} {node.context.now_ms()}")
        self._own_loop: asyncio.AbstractEventLoop | None = None

    def __len__(self) -> int:
        return self._call_count

    @property
    def is_running(self) -> bool:
        return bool(self._running)

    @property
    def free_slots(self) -> int:
        """How many more records the operator should receive now."""
        if self._delays_commit:
            return 0
        return max(self._policy.concurrency * _WINDOW_FACTOR - self._call_count, 0)

    @property
    def _delays_commit(self) -> bool:
        """Whether a commit would have to wait for a call that is not running."""
        return not self.is_replayable and self._unfinished_count > len(self._running)

    def pending_records(self) -> Iterator[RawRecord]:
        """The input records whose results were not forwarded yet."""
        return (group.record for group in self._groups if group.record is not None)

    def submit(self, key: Any, value: Any) -> None:
        """Queue a record."""
        context = self.node.context
        group = next(reversed(self._groups), None)
        if group is None or not self.is_replayable or group.record is not context.record:
            group = _Group(context.record)
            self._groups[group] = None
        call = _Call(key, value, context.metadata(), context.save(), group)
        group.calls.append(call)
        group.unfinished_count += 1
        self._call_count += 1
        self._unfinished_count += 1
        self._scheduler.add(call)
        if self.is_adopted:
            self.start_calls()
            context.is_interrupted |= self._delays_commit

    def start_calls(self) -> None:
        """Start the calls that have a slot and no unfinished predecessor. Each call that ends does this again."""
        while not self.is_halted and (call := self._scheduler.start_next()) is not None:
            task = asyncio.create_task(self._attempt(call), name=self.node.name)
            self._running[task] = None
            task.add_done_callback(partial(self._on_attempt_done, call))

    async def _attempt(self, call: _Call) -> Results:
        timeout_ms = self._policy.timeout_ms
        try:
            async with asyncio.timeout(timeout_ms / 1_000) as limit:
                return await self._function(call.key, call.value, call.metadata)
        except TimeoutError:
            if limit.expired():
                raise TimeoutError(f"the call did not finish within its timeout of {timeout_ms} ms") from None
            raise

    def _on_attempt_done(self, call: _Call, task: asyncio.Task[Results]) -> None:
        error = RuntimeError("the call was cancelled") if task.cancelled() else task.exception()
        if task not in self._running:
            # The operator was closed.
            return
        del self._running[task]
        if error is None:
            call.results = task.result()
            self._scheduler.finish(call)
            self._end(call)
        else:
            self._on_failure(call, error)
        self.start_calls()
        self.changed.set()

    def _on_failure(self, call: _Call, error: BaseException) -> None:
        # The call keeps its lane, also after its last attempt: if the error stops the application, later records of the key must not run.
        self._scheduler.suspend(call)
        delay_s = requested_wait_s(error)
        if delay_s is None:
            call.failed_attempts += 1
        if delay_s is None and self._policy.retry is not None and isinstance(error, Exception):
            try:
                delay_s = self._policy.retry.delay_s(error, call.failed_attempts, self._rng)
            except Exception as policy_error:  # from the application's `final` function
                error = policy_error
        if delay_s is None:
            call.error = error
            self._end(call)
            if any(other.lane == call.lane and other.sequence > call.sequence for other in call.group.calls):
                # The error is handled when its whole group has finished, so the group's other calls cannot wait for that.
                self._scheduler.abandon(call)
            return
        self._retry_log.note(f"operator {self.node.name} of task {self.node.context.task_id}", call.failed_attempts, delay_s, error)
        self._retry_timers[call] = asyncio.get_running_loop().call_later(delay_s, self._retry, call)

    def _retry(self, call: _Call) -> None:
        del self._retry_timers[call]
        self._scheduler.resume(call)
        self.start_calls()

    def _end(self, call: _Call) -> None:
        group = call.group
        group.unfinished_count -= 1
        self._unfinished_count -= 1
        # A group with nothing to forward has no place in the order of the results, and does not wait for earlier ones.
        if not group.unfinished_count and not any(member.results or member.error is not None for member in group.calls):
            self._remove(group)

    def _remove(self, group: _Group) -> None:
        del self._groups[group]
        self._call_count -= len(group.calls)

    def forward_finished(self) -> None:
        """Forward results up to the first call that has not finished."""
        self.changed.clear()
        while (group := next(iter(self._groups), None)) is not None and not group.unfinished_count:
            self._remove(group)
            for call in group.calls:
                self._forward(call)
        if self.is_adopted:
            self.start_calls()

    def _forward(self, call: _Call) -> None:
        self.node.context.load(call.context)
        if call.error is None:
            for key, value in call.results:
                self.node.forward(key, value)
        elif isinstance(call.error, Exception):
            self.node.handle(call.error)
            self._scheduler.abandon(call)
        else:
            raise call.error

    def __call__(self) -> None:
        """Drain the operator."""
        while len(self) and not self.is_adopted:
            self._run_on_own_loop(self._wait_for_call)
            self.forward_finished()

    async def _wait_for_call(self) -> None:
        self.start_calls()
        await first_of([self.changed], WAIT_S)

    def _run_on_own_loop(self, work: Callable[[], Awaitable[object]]) -> None:
        self._own_loop = self._own_loop or asyncio.new_event_loop()
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            self._own_loop.run_until_complete(work())
        else:
            # One thread cannot run two loops, and an asynchronous test has one already.
            with ThreadPoolExecutor(1) as thread:
                thread.submit(self._own_loop.run_until_complete, work()).result()

    def close(self) -> None:
        """Cancel the unfinished calls. Their records were not committed."""
        tasks = list(self._running)
        self.is_halted = True
        self._running.clear()
        self._groups.clear()
        self._call_count = self._unfinished_count = 0
        for timer in self._retry_timers.values():
            timer.cancel()
        for task in tasks:
            task.cancel()
        if self._own_loop is not None:
            if tasks:
                self._run_on_own_loop(partial(asyncio.wait, tasks))
            self._own_loop.close()
            self._own_loop = None


def _lane(key: Any) -> Hashable:
    """A record without a key has no lane."""
    try:
        hash(key)
    except TypeError:
        return repr(sorted(key.items(), key=repr) if isinstance(key, dict) else key)
    lane: Hashable = key
    return lane
