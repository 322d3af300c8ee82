"""Runs each node of a local cluster in a separate process until a signal stops them all.

The processes are forked from a supervisor that has imported the broker and has no threads. A node therefore starts and restarts quickly and
shares the memory of the imported modules. Each node has its own process group, so Ctrl-C reaches only the supervisor, which stops the nodes
gracefully. The nodes also stop if the supervisor is killed.

`node_process` is the node's side, and `broker.supervision` decides what happens when a node exits.
"""

from __future__ import annotations

import gc
import json
import logging
import os
import select
import signal
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, NoReturn, Protocol, assert_never, final

from odradek.base.process.child_process import ChildProcess, describe_exit
from odradek.broker.main import SIGNAL_EXIT_CODE_BASE, STOP_SIGNALS
from odradek.broker.supervision import Effect, NodeSupervision, SayEnded, SayServing, SayServingAgain, StartNode, StopNodes
from odradek.supervisor.node_process import EXIT_FAILED, NodePlan, execute_planned_node, run_planned_node
from odradek.supervisor.ready_output import end_line

log = logging.getLogger("odradek.cli")

_REPORT_BYTES_MAX: Final = 1 << 16


@final
@dataclass(frozen=True, slots=True)
class ServingNode:
    """The addresses that a node reports when it is ready."""

    client_addresses: tuple[str, ...]
    metrics_address: str | None


class Companion(Protocol):
    """A server that depends on the nodes and is stopped before them."""

    @property
    def deadline_ms(self) -> int | None:
        """The time of the next restart, if one is scheduled."""
        ...

    @property
    def descriptors(self) -> list[int]:
        """The pipes that `look_after` reads."""
        ...

    def look_after(self, now_ms: int) -> bool:
        """Called at the deadline, and when a pipe is readable or a child process exits. Returns False if the cluster must stop."""
        ...

    def stop(self) -> None: ...


@dataclass(slots=True)
class _Process:
    child: ChildProcess
    # The read end of the pipe on which the node reports that it is ready.
    report: int


@final
class ClusterRun:
    """Supervises the cluster from start to shutdown. `on_serving` is called once, with the nodes that are ready."""

    def __init__(
        self, plans: Mapping[int, NodePlan], on_serving: Callable[[Mapping[int, ServingNode]], None], companion: Companion | None = None
    ) -> None:
        self._plans = plans
        self._companion = companion
        self._on_serving = on_serving
        self._supervision = NodeSupervision(plans)
        self._processes: dict[int, _Process] = {}
        self._serving: dict[int, ServingNode] = {}
        self._stop_signal: signal.Signals | None = None
        self._is_told_twice = False
        self._woken, self._waker = os.pipe()

    def run(self) -> int:
        """Returns the exit code."""
        os.set_blocking(self._woken, False)
        os.set_blocking(self._waker, False)
        signal.set_wakeup_fd(self._waker, warn_on_full_buffer=False)
        # The handler does nothing, because the signal number arrives through the wakeup pipe.
        signal.signal(signal.SIGCHLD, _ignore)
        for number in STOP_SIGNALS:
            # A cluster that is started with nohup must outlive the terminal.
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, _ignore)
        # The nodes share the loaded objects copy-on-write, and the garbage collector would write to them.
        gc.collect()
        gc.freeze()
        self._perform(self._supervision.begin())
        while not self._supervision.is_over:
            self._wait()
            self._reap()
            if self._companion is not None and self._stop_signal is None and not self._companion.look_after(_now_ms()):
                self._companion.stop()
                self._companion = None
                self._supervision.has_failed = True
                self._perform(self._supervision.stop())
            self._perform(self._supervision.on_time(_now_ms()))
        if self._companion is not None:
            self._companion.stop()
        if self._is_told_twice and self._stop_signal is not None:
            return SIGNAL_EXIT_CODE_BASE + self._stop_signal
        return EXIT_FAILED if self._supervision.has_failed else 0

    def _wait(self) -> None:
        """Wait until a signal arrives, a node or a server reports, or a restart is due."""
        deadlines_ms = self._supervision.deadline_ms, None if self._companion is None else self._companion.deadline_ms
        deadline_ms = min((one for one in deadlines_ms if one is not None), default=None)
        wait_s = None if deadline_ms is None else max(deadline_ms - _now_ms(), 0) / 1000
        reports = {process.report: node_id for node_id, process in self._processes.items() if process.report >= 0}
        server_reports = [] if self._companion is None else self._companion.descriptors
        readable, _, _ = select.select([self._woken, *reports, *server_reports], [], [], wait_s)
        for descriptor in readable:
            if descriptor == self._woken:
                self._on_signals(os.read(self._woken, 256))
            elif descriptor in reports:
                self._on_report(reports[descriptor])

    def _on_signals(self, numbers: Iterable[int]) -> None:
        for number in map(signal.Signals, numbers):
            if number not in STOP_SIGNALS:
                continue
            if number == signal.SIGINT and sys.stderr.isatty():
                end_line()
            # The kernel and the shell both send SIGHUP when a terminal closes. That counts as one request to stop.
            if self._stop_signal is not None and number == signal.SIGHUP:
                continue
            self._is_told_twice = self._stop_signal is not None
            self._stop_signal = number
            if self._companion is not None:
                self._companion.stop()
            self._perform(self._supervision.stop())

    def _on_report(self, node_id: int) -> None:
        process = self._processes[node_id]
        text = os.read(process.report, _REPORT_BYTES_MAX)
        os.close(process.report)
        process.report = -1
        if text:
            report = json.loads(text)
            self._serving[node_id] = ServingNode(tuple(report["client_addresses"]), report["metrics_address"])
            self._perform(self._supervision.on_serving(node_id, _now_ms()))

    def _reap(self) -> None:
        for node_id, process in list(self._processes.items()):
            if process.child.poll() is not None:
                del self._processes[node_id]
                self._serving.pop(node_id, None)
                if process.report >= 0:
                    os.close(process.report)
                self._perform(self._supervision.on_ended(node_id, process.child.finish(), _now_ms()))

    def _perform(self, effects: Iterable[Effect]) -> None:
        for effect in effects:
            match effect:
                case StartNode():
                    self._processes[effect.node_id] = self._start(effect.node_id)
                case StopNodes():
                    for node_id in effect.node_ids:
                        self._processes[node_id].child.terminate()
                case SayServing():
                    self._on_serving({node_id: self._serving[node_id] for node_id in effect.node_ids})
                case SayServingAgain():
                    log.warning(f"node {effect.node_id} serves at {', '.join(self._serving[effect.node_id].client_addresses)} again")
                case SayEnded():
                    log.error(_ended_sentence(effect))
                case _:
                    assert_never(effect)

    def _start(self, node_id: int) -> _Process:
        reading, writing = os.pipe()
        # A signal would be lost if it arrived before the child has reset the inherited handlers.
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        child = ChildProcess.fork(partial(self._become_node, node_id, writing), has_own_group=True)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
        os.close(writing)
        return _Process(child, reading)

    def _become_node(self, node_id: int, report: int) -> NoReturn:
        """Run a node in the forked child."""
        signal.set_wakeup_fd(-1)
        for number in (signal.SIGCHLD, *STOP_SIGNALS):
            if signal.getsignal(number) is _ignore:
                signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
        for descriptor in (self._woken, self._waker, *(other.report for other in self._processes.values())):
            if descriptor >= 0:
                os.close(descriptor)
        run = run_planned_node if sys.platform == "linux" else execute_planned_node
        run(node_id, self._plans[node_id], report)


def _ended_sentence(end: SayEnded) -> str:
    how = describe_exit(end.exit_code)
    if end.pause_ms is None:
        return f"node {end.node_id} {how}: without a majority of its nodes the cluster cannot start, so all of them stop"
    return f"node {end.node_id} {how}; restarting it in {end.pause_ms / 1000:.3g} s"


def _now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


def _ignore(number: int, frame: object) -> None:
    """Replaces a signal's default action, so that the signal is only reported through the wakeup pipe."""
