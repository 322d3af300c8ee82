"""Operators whose function is a coroutine function.

Calls for different keys run concurrently, and calls for one key run one after the other. Results are forwarded in input order, so
downstream operators see the same sequence however long each call takes. A task does not commit before all its calls have finished.

If an operator feeds a stateful one, the task's other inputs wait for its calls. A join then sees both sides in timestamp order.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Final, TypeAlias, final

from odradek.streams.context import SavedContext
from odradek.streams.processors.node import NodeContext, Operator, Process
from odradek.streams.processors.task import Task
from odradek.streams.records import RecordMetadata
from odradek.streams.topology.nodes import ProcessorNode

# Takes the key, the value and the record's metadata, and returns the keys and values to forward.
AsyncFunction: TypeAlias = Callable[[Any, Any, RecordMetadata], Awaitable[Iterable[tuple[Any, Any]]]]

# Calls may finish ahead of a slow one until this many times `concurrency` records are in progress.
_WINDOW_FACTOR: Final = 2


def async_operator(function: AsyncFunction, concurrency: int, timeout_ms: int) -> Operator:
    """`concurrency` applies to each task. A call that takes longer than `timeout_ms` fails with TimeoutError."""

    def operator(node: NodeContext) -> Process:
        calls = AsyncCalls(node, function, concurrency, timeout_ms)
        node.on_drain, node.on_close = calls, calls.close
        return calls.submit

    return operator


@dataclass(slots=True, eq=False)
class _Call:
    key: Any
    value: Any
    metadata: RecordMetadata
    context: SavedContext
    # Calls with equal lanes run in order. A record without a key has no lane.
    lane: Hashable


@final
class AsyncCalls:
    """The unfinished records of one operator in one task."""

    def __init__(self, node: NodeContext, function: AsyncFunction, concurrency: int, timeout_ms: int) -> None:
        self.node = node
        # True if the runtime's event loop runs the calls. Otherwise, as in the test driver, draining the operator does.
        self.is_adopted = False
        self._function = function
        self._timeout_ms = timeout_ms
        self._window = concurrency * _WINDOW_FACTOR
        self._slots = asyncio.Semaphore(concurrency)
        self._waiting: deque[_Call] = deque()
        self._started: deque[tuple[_Call, asyncio.Task[Iterable[tuple[Any, Any]]]]] = deque()
        self._last_in_lane: dict[Hashable, asyncio.Task[Any]] = {}
        self._own_loop: asyncio.AbstractEventLoop | None = None

    def __len__(self) -> int:
        return len(self._waiting) + len(self._started)

    @property
    def free_slots(self) -> int:
        return max(self._window - len(self), 0)

    def submit(self, key: Any, value: Any) -> None:
        """Queue a record."""
        context = self.node.context
        self._waiting.append(_Call(key, value, context.metadata(), context.save(), _lane(key)))

    def start(self, loop: asyncio.AbstractEventLoop) -> asyncio.Task[Any] | None:
        """Start as many queued calls as the window allows. Return the call whose result is due next."""
        while self._waiting and len(self._started) < self._window:
            call = self._waiting.popleft()
            task = loop.create_task(self._run(call, self._last_in_lane.get(call.lane)), name=self.node.name)
            if call.lane is not None:
                self._last_in_lane[call.lane] = task
            self._started.append((call, task))
        return self._started[0][1] if self._started else None

    async def _run(self, call: _Call, previous: asyncio.Task[Any] | None) -> Iterable[tuple[Any, Any]]:
        if previous is not None:
            await asyncio.wait([previous])
            previous = None
        async with self._slots:
            try:
                async with asyncio.timeout(self._timeout_ms / 1_000) as limit:
                    return list(await self._function(call.key, call.value, call.metadata))
            except TimeoutError:
                if limit.expired():
                    raise TimeoutError(f"the call did not finish within its timeout of {self._timeout_ms} ms") from None
                raise

    def forward_finished(self) -> None:
        """Forward results up to the first call that is still running."""
        while self._started and self._started[0][1].done():
            call, task = self._started.popleft()
            if self._last_in_lane.get(call.lane) is task:
                del self._last_in_lane[call.lane]
            self.node.context.load(call.context)
            error = RuntimeError("the call was cancelled") if task.cancelled() else task.exception()
            if isinstance(error, Exception):
                self.node.handle(error)
                continue
            for key, value in task.result():
                self.node.forward(key, value)

    def __call__(self) -> None:
        """Drain the operator."""
        while len(self) and not self.is_adopted:
            self._own_loop = self._own_loop or asyncio.new_event_loop()
            self._wait_on_own_loop([task] if (task := self.start(self._own_loop)) else [])
            self.forward_finished()

    def _wait_on_own_loop(self, tasks: list[asyncio.Task[Any]]) -> None:
        if self._own_loop is None or not tasks:
            return
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            self._own_loop.run_until_complete(asyncio.wait(tasks))
        else:
            # One thread cannot run two loops, and an asynchronous test has one already.
            with ThreadPoolExecutor(1) as thread:
                thread.submit(self._own_loop.run_until_complete, asyncio.wait(tasks)).result()

    def close(self) -> None:
        """Cancel the unfinished calls. Their records were not committed."""
        tasks = [task for _, task in self._started]
        self._waiting.clear()
        self._started.clear()
        self._last_in_lane.clear()
        for task in tasks:
            task.cancel()
            task.add_done_callback(lambda done: done.cancelled() or done.exception())
        if self._own_loop is not None:
            self._wait_on_own_loop(tasks)
            self._own_loop.close()
            self._own_loop = None


@final
class AsyncOperators:
    """The runtime's view of the async operators of a started task. It is false if there are none."""

    def __init__(self, task: Task) -> None:
        self._task = task
        self._operators = [node.on_drain for node in task.nodes.values() if isinstance(node.on_drain, AsyncCalls)]
        for calls in self._operators:
            calls.is_adopted = True
        self._blockers: dict[str, list[AsyncCalls]] = {}

    def __bool__(self) -> bool:
        return bool(self._operators)

    @property
    def is_pending(self) -> bool:
        """Whether any record is not finished."""
        return any(map(len, self._operators))

    def blocks(self, topic: str) -> bool:
        """Whether a record of this topic could reach a store before the results of earlier records."""
        if topic not in self._blockers:
            source = self._task.sub_topology.source_for(topic, self._task.topology)
            reached = self._downstream(source.name) if source else set()
            stateful = {node.name for node in self._task.sub_topology.nodes if isinstance(node, ProcessorNode) and node.stores}
            bypassed = (calls for calls in self._operators if calls.node.name not in reached)
            self._blockers[topic] = [calls for calls in bypassed if self._downstream(calls.node.name) & stateful]
        return any(map(len, self._blockers[topic]))

    def _downstream(self, name: str) -> set[str]:
        found = {name}
        for node in self._task.sub_topology.nodes:
            if not found.isdisjoint(node.parents):
                found.add(node.name)
        return found

    def free_slots(self) -> int:
        """How many more input records the task should take now."""
        return min(calls.free_slots for calls in self._operators)

    def next_calls(self) -> list[asyncio.Task[Any]]:
        """Start queued calls, and return the one of each operator whose result is due next."""
        return [task for calls in self._operators if (task := calls.start(asyncio.get_running_loop())) is not None]

    def forward_finished(self) -> None:
        """Forward the results that are due."""
        for calls in self._operators:
            self._task.run(calls.node, calls.forward_finished)
        self._task.limit_cache()

    async def finish(self) -> None:
        """Wait for all calls, and forward their results."""
        while due := self.next_calls():
            await asyncio.wait(due, return_when=asyncio.FIRST_COMPLETED)
            self.forward_finished()


def _lane(key: Any) -> Hashable:
    try:
        hash(key)
    except TypeError:
        return repr(sorted(key.items(), key=repr) if isinstance(key, dict) else key)
    lane: Hashable = key
    return lane
