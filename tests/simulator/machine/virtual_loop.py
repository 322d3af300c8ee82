"""An event loop on virtual time: when nothing is left to do, its `ManualClock` jumps to what is due next.

So a scenario of a day takes as long as its events take. There are no descriptors below it: `add_reader` and `add_writer` take the
numbers of simulated sockets, which say themselves whether they are ready. Nothing here asks the operating system for anything, so the same
callbacks run in the same order every time.

That order is one of those that a real loop can have, and the seed chooses it: sockets that are ready together, and timers that are due
at the same instant, come in any order. A node's own epoll is served before everything that is due, as where the loop waits on it
(`net.turn_loop`), or behind that, as where it hangs below the loop.

A machine in the simulation has lives. All that its code asks the loop for carries the life in its context (`LIFE`), and `end_life`
takes away what a machine that is no more had still asked for: nothing of it ever runs again.
"""

from __future__ import annotations

import asyncio
import math
import random
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from concurrent.futures import Executor, Future
from contextvars import Context, ContextVar, copy_context
from heapq import heappop, heappush
from typing import Any, Final, ParamSpec, Protocol, TypeVar

from odradek.base.clock import ManualClock

P = ParamSpec("P")
T = TypeVar("T")
Work = Generator[Any, None, T] | Coroutine[Any, Any, T]

# The clock counts milliseconds, the loop fractions of seconds: what differs by less than this is the same moment.
CLOCK_RESOLUTION_S = 1e-6
# All that is due within one millisecond is due at one instant, in an order that the seed chooses by fractions of it.
INSTANT_MS: Final = 0.9
SERVED_FIRST_RATIO: Final = 0.5
# As asyncio never waits longer in one go.
JUMP_S_MAX: Final = 24 * 3600
# Some thousand are a lot.
PASSES_AT_ONE_MOMENT_MAX: Final = 200_000


class NothingLeft(Exception):
    """Everybody waits for somebody else, and no time will ever change that."""


class TimeStandsStill(Exception):
    """Somebody has always something to do at once, so that no time ever passes."""


class Life:
    """One life of a machine, from its start to its crash or stop."""

    __slots__ = ("is_dying", "is_over", "machine", "postponed")

    def __init__(self, machine: str) -> None:
        self.machine = machine
        self.is_dying = False
        self.is_over = False
        # While the process is frozen, the calls that have become due.
        self.postponed: list[_Call] | None = None


LIFE: ContextVar[Life | None] = ContextVar("life", default=None)


class Watchable(Protocol):
    """A simulated socket, as the loop looks at it."""

    @property
    def is_readable(self) -> bool: ...

    @property
    def is_writable(self) -> bool: ...

    @property
    def is_reset(self) -> bool: ...

    @property
    def is_served_first(self) -> bool:
        """Whether its callback may run before all that is due, instead of in its turn."""
        ...


class _Call:
    """What the loop is asked to call: a lighter `asyncio.Handle`, of which a simulation makes hundreds of thousands."""

    __slots__ = ("arguments", "callback", "context", "due_s", "is_cancelled")

    def __init__(self, callback: Callable[..., object], arguments: tuple[object, ...], context: Context | None, due_s: float = 0.0) -> None:
        self.callback = callback
        self.arguments = arguments
        self.context = copy_context() if context is None else context
        self.due_s = due_s
        self.is_cancelled = False
        life = self.context.get(LIFE)
        if life is not None and life.is_over:
            self.cancel()

    def cancel(self) -> None:
        self.is_cancelled = True
        # What it holds is free at once: an open file may be among it.
        self.callback = _nothing
        self.arguments = ()

    def cancelled(self) -> bool:
        return self.is_cancelled

    def when(self) -> float:
        return self.due_s


def _nothing() -> None:
    """The callback of what was cancelled."""


class _Readiness:
    """Who is watched, and who of them is ready."""

    __slots__ = ("readers", "stirred", "watchables", "writers")

    def __init__(self) -> None:
        self.watchables: dict[int, Watchable] = {}
        self.readers: dict[int, _Call] = {}
        self.writers: dict[int, _Call] = {}
        # Who may be ready: every socket says when something has changed for it, so that nobody has to look at all of them all the time.
        self.stirred: dict[int, None] = {}

    def look(self) -> tuple[list[int], list[int]]:
        """Who is readable and who is writable, of those who are watched for that, in the order in which that began."""
        readable: list[int] = []
        writable: list[int] = []
        for number in list(self.stirred):
            watched = self.watchables.get(number)
            is_ready = False
            if watched is not None and number in self.readers and watched.is_readable:
                readable.append(number)
                is_ready = True
            if watched is not None and number in self.writers and watched.is_writable:
                writable.append(number)
                is_ready = True
            if not is_ready:
                del self.stirred[number]
        if len(readable) + len(writable) > 1:
            return [number for number in self.readers if number in readable], [number for number in self.writers if number in writable]
        return readable, writable


class _Task(asyncio.Task[T]):
    """One that has a place of its own in a set, whatever its address: a `TaskGroup` cancels its tasks in the order of such a set."""

    def __init__(self, work: Work[T], loop: VirtualLoop, number: int, name: str | None, context: Context | None) -> None:
        self._number = number
        self._life = LIFE.get() if context is None else context.get(LIFE)
        super().__init__(work, loop=loop, name=name, context=context)

    def __hash__(self) -> int:
        return self._number

    @property
    def can_end(self) -> bool:
        """Whether it is of nobody whose life is over: such a task stays as it is for good."""
        return self._life is None or not self._life.is_over


class VirtualLoop(asyncio.BaseEventLoop):
    """`asyncio` over a clock that only jumps. `rng` decide the order of what is ready or due together."""

    _ready: deque[_Call]
    _stopping: bool

    def __init__(self, clock: ManualClock, rng: random.Random | None = None) -> None:
        super().__init__()
        self._virtual_clock = clock
        self._rng = rng or random.Random(0)
        self._readiness = _Readiness()
        # By when they are due; the number decides between two that are due together.
        self._timers: list[tuple[float, int, _Call]] = []
        self._timers_count = 0
        # By the number of a socket: where whoever watches it notes that it may have become readable or writable, and the number of the
        # epoll that watches it, which may have become readable with it.
        self._watching: dict[int, tuple[dict[int, None], int]] = {}
        self._tasks_count = 0
        self._passes_since_jump = 0
        self._frozen_count = 0
        self.set_task_factory(self._new_task)

    def _new_task(
        self, _: asyncio.AbstractEventLoop, work: Work[T], /, *, name: str | None = None, context: Context | None = None
    ) -> _Task[T]:
        self._tasks_count += 1
        return _Task(work, self, self._tasks_count, name, context)

    @property
    def watchables(self) -> dict[int, Watchable]:
        """The simulated sockets by their numbers; whoever makes one puts it here, and takes it away when it is closed."""
        return self._readiness.watchables

    def time(self) -> float:
        return self._virtual_clock.monotonic_ms() / 1000

    def tasks_under_way(self) -> list[asyncio.Task[Any]]:
        """Those that can still come to an end, the oldest first."""
        return sorted((task for task in asyncio.all_tasks(self) if isinstance(task, _Task) and task.can_end), key=hash)

    def call_soon(self, callback: Callable[..., object], *arguments: Any, context: Context | None = None) -> _Call:  # type: ignore[override]
        call = _Call(callback, arguments, context)
        self._ready.append(call)
        return call

    def call_soon_threadsafe(self, callback: Callable[..., object], *arguments: Any, context: Context | None = None) -> _Call:  # type: ignore[override]
        return self.call_soon(callback, *arguments, context=context)

    def call_later(self, delay: float, callback: Callable[..., object], *arguments: Any, context: Context | None = None) -> _Call:  # type: ignore[override]
        return self.call_at(self._virtual_clock.monotonic_ms() / 1000 + delay, callback, *arguments, context=context)

    def call_at(self, when: float, callback: Callable[..., object], *arguments: Any, context: Context | None = None) -> _Call:  # type: ignore[override]
        due_s = (math.ceil((when - CLOCK_RESOLUTION_S) * 1000) - self._rng.random() * INSTANT_MS) / 1000
        call = _Call(callback, arguments, context, due_s)
        self._timers_count += 1
        heappush(self._timers, (due_s, self._timers_count, call))
        return call

    def add_reader(self, fd: Any, callback: Callable[..., object], *arguments: Any) -> None:  # type: ignore[override]
        self._watch(self._readiness.readers, fd, _Call(callback, arguments, None))

    def remove_reader(self, fd: Any) -> bool:
        return _stop_watching(self._readiness.readers, fd)

    def add_writer(self, fd: Any, callback: Callable[..., object], *arguments: Any) -> None:  # type: ignore[override]
        self._watch(self._readiness.writers, fd, _Call(callback, arguments, None))

    def remove_writer(self, fd: Any) -> bool:
        return _stop_watching(self._readiness.writers, fd)

    def _watch(self, watched: dict[int, _Call], number: int, call: _Call) -> None:
        assert number in self.watchables, f"{number} is no simulated socket"
        if number in watched:
            watched[number].cancel()
        watched[number] = call
        self._readiness.stirred[number] = None

    def watch_below(self, epoll_number: int, number: int, stirred: dict[int, None]) -> None:
        """An epoll watches the socket `number`: it is to be in `stirred` whenever it may have become readable or writable."""
        self._watching[number] = stirred, epoll_number
        self.stir(number)

    def forget(self, number: int) -> None:
        """No epoll watches the socket of that number any more."""
        self._watching.pop(number, None)

    def stir(self, number: int) -> None:
        """The socket of that number may be readable or writable now."""
        watching = self._watching.get(number)
        if watching is not None:
            stirred, epoll_number = watching
            stirred[number] = None
            self._readiness.stirred[epoll_number] = None
        # A connection to another node waits for input in the loop, and for room to send ciphertext in the epoll.
        if number in self._readiness.readers or number in self._readiness.writers:
            self._readiness.stirred[number] = None

    def end_life(self, life: Life) -> None:
        """Nothing that was asked for in `life` runs any more, nor anything that it still asks for."""
        life.is_over = True
        for call in [*self._ready, *(call for _, _, call in self._timers)]:
            if call.context.get(LIFE) is life:
                call.cancel()

    async def freeze(self, life: Life, seconds: float) -> None:
        """Run no code of `life` for this long, as after SIGSTOP. Its sockets still send and receive what fits in their buffers."""
        life.postponed = []
        self._frozen_count += 1
        try:
            await asyncio.sleep(seconds)
        finally:
            self._frozen_count -= 1
            self._ready += life.postponed
            life.postponed = None
            self._readiness.stirred.update(dict.fromkeys([*self._readiness.readers, *self._readiness.writers]))

    def _postpone(self, call: _Call) -> bool:
        """Return whether the call belongs to a frozen process. A socket's callback is called again when the process resumes."""
        life = call.context.get(LIFE)
        if life is None or life.postponed is None:
            return False
        readiness = self._readiness
        numbers = [number for watched in (readiness.readers, readiness.writers) for number, own in watched.items() if own is call]
        for number in numbers:
            readiness.stirred.pop(number, None)
        if not numbers:
            life.postponed.append(call)
        return True

    def _run_once(self) -> None:
        """One pass: sockets that are ready, then what is due, then all that was asked for before."""
        ready, timers = self._ready, self._timers
        if not self._serve() and not ready and not self._stopping:
            self._jump()
            self._passes_since_jump = 0
        self._passes_since_jump += 1
        if self._passes_since_jump > PASSES_AT_ONE_MOMENT_MAX:
            raise TimeStandsStill(f"something is always ready; last: {ready[0].callback if ready else None!r}")
        now_s = self._virtual_clock.monotonic_ms() / 1000 + CLOCK_RESOLUTION_S
        while timers and timers[0][0] < now_s:
            ready.append(heappop(timers)[2])
        for _ in range(len(ready)):
            call = ready.popleft()
            if not call.is_cancelled:
                self._run(call)

    def _serve(self) -> bool:
        """Call for sockets that are ready, or have them called in their turn; whether there are any."""
        readiness, rng = self._readiness, self._rng
        if not readiness.stirred:
            return False
        readable, writable = readiness.look()
        if not readable and not writable:
            return False
        calls = [readiness.readers[number] for number in readable]
        if writable:
            calls += [readiness.writers[number] for number in writable]
        if len(calls) > 1:
            rng.shuffle(calls)
        for number in readable:
            # Whoever was served just now may have crashed, and all that its machine had is gone.
            watched = readiness.watchables.get(number)
            if watched is not None and watched.is_served_first and rng.random() < SERVED_FIRST_RATIO:
                call = readiness.readers[number]
                calls.remove(call)
                self._run(call)
        self._ready += calls
        return True

    def _jump(self) -> None:
        """Go on to the moment at which something is due."""
        timers = self._timers
        while timers and timers[0][2].is_cancelled:
            heappop(timers)
        if not timers:
            raise NothingLeft("everybody waits, and nothing is due at any time")
        clock = self._virtual_clock
        wait_s = min(timers[0][0] - clock.monotonic_ms() / 1000, JUMP_S_MAX)
        if wait_s > CLOCK_RESOLUTION_S:
            clock.advance(max(1, math.ceil((wait_s - CLOCK_RESOLUTION_S) * 1000)))

    def _run(self, call: _Call) -> None:
        if self._frozen_count and self._postpone(call):
            return
        try:
            call.context.run(call.callback, *call.arguments)
        except SystemExit, KeyboardInterrupt:
            raise
        except BaseException as error:
            message = f"Exception in callback {call.callback!r}"
            self.call_exception_handler({"message": message, "exception": error, "life": call.context.get(LIFE)})

    def _write_to_self(self) -> None:
        """There is nobody else who could wake the loop."""


def _stop_watching(watched: dict[int, _Call], number: int) -> bool:
    """Its call may be among those that are due already."""
    call = watched.pop(number, None)
    if call is None:
        return False
    call.cancel()
    return True


class InlineExecutor(Executor):
    """A pool of no threads; what it is given is done at once. `submitted` counts it."""

    def __init__(self) -> None:
        self.submitted = 0

    def submit(self, function: Callable[P, T], /, *arguments: P.args, **named: P.kwargs) -> Future[T]:
        self.submitted += 1
        future: Future[T] = Future()
        try:
            future.set_result(function(*arguments, **named))
        except Exception as error:
            future.set_exception(error)
        return future


def run_in_virtual_time(clock: ManualClock, scenario: Coroutine[None, None, T]) -> T:
    """The outcome of `scenario`, run to its end.

    Raises:
        NothingLeft: the scenario waits for what never comes.
    """
    loop = VirtualLoop(clock)
    try:
        return loop.run_until_complete(scenario)
    finally:
        loop.close()
