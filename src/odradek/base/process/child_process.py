"""Starts, watches and stops a child process, whether it is executed, forked, or forked by a fork server.

Every child has a *lifeline*: a pipe whose write end only the parent holds, so that it closes however the parent exits. A child that calls
`on_parent_exit` therefore never outlives its parent. `backoff.RestartDelays` decides when a child that has exited is started again.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import IO, Final, NoReturn, final

from odradek.base.backoff import Backoff

# Passes the lifeline's descriptor to a new program.
_LIFELINE_VARIABLE: Final = "ODRADEK_LIFELINE"
_EXIT_POLLS_S: Final = Backoff(0.001, 0.05)
# `multiprocessing` polls all its children whenever it starts one, and is not thread-safe.
_FORK_SERVER_LOCK: Final = threading.Lock()

# The write ends of the lifelines of this process's children.
_lifelines: Final[set[int]] = set()


@final
class ChildProcess:
    """One run of a child. Create it with `execute`, `fork` or `from_fork_server`, which raise OSError if it cannot start.

    An exit code is negative if a signal killed the child. Any thread may call the methods. Signals to a child that has exited are ignored.
    """

    def __init__(self, process_id: int, reap: Callable[[], int | None], lifeline: int | None) -> None:
        self.process_id = process_id
        # The parent's ends of the pipes that `execute` was asked for.
        self.stdin: IO[bytes] | None = None
        self.stdout: IO[bytes] | None = None
        self._reap = reap
        self._lifeline = lifeline
        self._exit_code: int | None = None
        self._started_s = time.monotonic()
        self._lock = threading.RLock()

    @staticmethod
    def execute(
        command: Sequence[str],
        *,
        stdin: int | None = subprocess.DEVNULL,
        stdout: int | None = None,
        stderr: int | None = None,
        descriptors: Collection[int] = (),
        environment: Mapping[str, str] | None = None,
        has_own_group: bool = False,
    ) -> ChildProcess:
        """Run a program that inherits `descriptors`. The streams are as in `subprocess`. `has_own_group` shields it from Ctrl-C."""
        with _new_lifeline() as (reading, writing):
            process = subprocess.Popen(
                command,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
                pass_fds=(reading, *descriptors),
                env={**(os.environ if environment is None else environment), _LIFELINE_VARIABLE: str(reading)},
                process_group=0 if has_own_group else None,
            )
        child = ChildProcess(process.pid, process.poll, writing)
        child.stdin, child.stdout = process.stdin, process.stdout
        return child

    @staticmethod
    def fork(main: Callable[[], int | None], *, has_own_group: bool = False) -> ChildProcess:
        """Call `main` in a copy of this process, which exits with the result. No event loop may be running."""
        _flush_streams()
        with _new_lifeline() as (reading, writing):
            if (process_id := os.fork()) == 0:
                _run_forked(main, reading, has_own_group=has_own_group)
        return ChildProcess(process_id, partial(_reap_forked, process_id), writing)

    @staticmethod
    def from_fork_server(main: Callable[..., object], *arguments: object, name: str) -> ChildProcess:
        """Call `main` in a fork of a server that has imported its module. This is safe with threads. It blocks, and pickles `arguments`."""
        from multiprocessing import get_context

        context = get_context("forkserver")
        with _FORK_SERVER_LOCK:
            context.set_forkserver_preload([main.__module__, __name__])
            process = context.Process(target=_run_served, args=(main, arguments), name=name, daemon=True)
            process.start()

        def reap() -> int | None:
            with _FORK_SERVER_LOCK:
                if (exit_code := process.exitcode) is not None:
                    process.close()
                return exit_code

        assert process.pid is not None, "the process has started"
        return ChildProcess(process.pid, reap, None)

    @property
    def age_s(self) -> float:
        """The time since the start."""
        return time.monotonic() - self._started_s

    def poll(self) -> int | None:
        """The exit code, or None while the child runs."""
        with self._lock:
            if self._exit_code is None:
                self._exit_code = self._reap()
                if self._exit_code is not None and self._lifeline is not None:
                    _close_lifeline(self._lifeline)
            return self._exit_code

    def write(self, data: bytes) -> bool:
        """Write to the child's standard input. Return False if the child has closed it, usually by exiting."""
        assert self.stdin is not None, "the child was started with stdin=PIPE"
        try:
            self.stdin.write(data)
            self.stdin.flush()
        except OSError:
            return False
        return True

    def terminate(self) -> None:
        """Send SIGTERM."""
        self._send(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL."""
        self._send(signal.SIGKILL)

    def finish(self, grace_s: float = 0.0) -> int:
        """Wait for the exit, kill the child after `grace_s`, close its pipes, and return the exit code. Every child needs this call."""
        for delay_s in self._waits(grace_s):
            time.sleep(delay_s)
        return self._release()

    async def finished(self, grace_s: float = 0.0) -> int:
        """Like `finish`, without blocking the event loop. Cancelling it kills the child."""
        # Children such as the DuckDB process import this module, and start faster without asyncio.
        import asyncio

        try:
            for delay_s in self._waits(grace_s):
                await asyncio.sleep(delay_s)
        except asyncio.CancelledError:
            self.finish()
            raise
        return self._release()

    def _send(self, number: signal.Signals) -> None:
        # The id of a child that was reaped may belong to another process.
        with self._lock, suppress(ProcessLookupError):
            if self.poll() is None:
                os.kill(self.process_id, number)

    def _waits(self, grace_s: float) -> Iterator[float]:
        deadline_s, delays = time.monotonic() + grace_s, _EXIT_POLLS_S.delays()
        while self.poll() is None:
            if time.monotonic() >= deadline_s:
                self.kill()
            yield next(delays)

    def _release(self) -> int:
        for stream in filter(None, (self.stdin, self.stdout)):
            # Closing flushes what the child has not read.
            with suppress(BrokenPipeError):
                stream.close()
        assert self._exit_code is not None, "the child has exited"
        return self._exit_code


def describe_exit(exit_code: int) -> str:
    """A phrase that follows the name of the process: "exited with code 1" or "was killed by SIGKILL"."""
    if exit_code >= 0:
        return f"exited with code {exit_code}"
    names = {one.value: one.name for one in signal.Signals}
    return f"was killed by {names.get(-exit_code, f'signal {-exit_code}')}"


def stop_gracefully() -> None:
    """Send SIGTERM to this process."""
    os.kill(os.getpid(), signal.SIGTERM)


def exit_immediately() -> NoReturn:
    """End this process as if it had been killed."""
    os._exit(1)


def on_parent_exit(action: Callable[[], object]) -> None:
    """In a child: call `action` in a thread when the parent has exited. This does nothing unless `ChildProcess` started this process."""
    if (text := os.environ.pop(_LIFELINE_VARIABLE, None)) is None:
        return
    os.set_inheritable(lifeline := int(text), False)

    def watch() -> None:
        os.read(lifeline, 1)
        action()

    threading.Thread(target=watch, name="odradek-lifeline", daemon=True).start()


@contextmanager
def _new_lifeline() -> Iterator[tuple[int, int]]:
    reading, writing = os.pipe()
    _lifelines.add(writing)
    try:
        yield reading, writing
    except BaseException:
        _close_lifeline(writing)
        raise
    finally:
        os.close(reading)


def _close_lifeline(writing: int) -> None:
    if writing in _lifelines:
        _lifelines.remove(writing)
        os.close(writing)


def _close_inherited_lifelines() -> None:
    """A fork that kept the write ends would hide the parent's exit from its siblings."""
    while _lifelines:
        os.close(_lifelines.pop())


os.register_at_fork(after_in_child=_close_inherited_lifelines)


def _run_forked(main: Callable[[], int | None], lifeline: int, *, has_own_group: bool) -> NoReturn:
    exit_code = 1
    try:
        if has_own_group:
            os.setpgid(0, 0)
        # `main` may replace the process with another program.
        os.set_inheritable(lifeline, True)
        os.environ[_LIFELINE_VARIABLE] = str(lifeline)
        exit_code = main() or 0
    except BaseException:
        traceback.print_exc()
    finally:
        _flush_streams()
        # The child must not return into the parent's code, or run its exit handlers.
        os._exit(exit_code)


def _run_served(main: Callable[..., object], arguments: Sequence[object]) -> None:
    from multiprocessing import parent_process

    parent = parent_process()
    assert parent is not None, "multiprocessing started this process"
    os.environ[_LIFELINE_VARIABLE] = str(parent.sentinel)
    main(*arguments)


def _reap_forked(process_id: int) -> int | None:
    reaped, status = os.waitpid(process_id, os.WNOHANG)
    return os.waitstatus_to_exitcode(status) if reaped else None


def _flush_streams() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError, AttributeError):
            stream.flush()
