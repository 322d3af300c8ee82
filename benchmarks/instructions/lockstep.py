"""Runs node processes and clients one at a time on a virtual clock, so that the machine's speed cannot change what they do.

On a busy machine, a leader may find both followers' fetches in one turn, or one in each of two turns, and the work differs by a tenth.
Here each party runs until it has nothing left to do, and then the next one runs. The clock advances only when all of them wait. For
example, a client sends a Produce request, node 1 appends it and responds to two parked fetches, node 2 copies it, node 3 copies it, and
node 1 acknowledges it, all at the same instant. `lockstep.c` is the node's side of this.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import subprocess
import time
from collections.abc import Coroutine, Generator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Any, Final

from benchmarks.brokers.odradek_install import NotMeasurable

NS_PER_S: Final = 1_000_000_000
MONOTONIC_START_S: Final = 100_000_000
WALL_START_S: Final = 4_000_000_000
NEVER: Final = (1 << 63) - 1
# Real time. A node that starts under valgrind on a busy machine can take minutes.
STEP_S_MAX: Final = 600
THREAD_POLL_S: Final = 0.0005
# Virtual time after which a schedule that has not ended is stuck.
SCHEDULE_S_MAX: Final = 300

Work = Coroutine["Wait", None, Any]


class Action(IntEnum):
    RUN = 0
    START_COUNTING = 1
    STOP_COUNTING = 2


@dataclass(frozen=True)
class Wait:
    """What a client awaits: a virtual time, or `events` on a socket. The clock stops while a frame `is_in_transit`."""

    until_ns: int = NEVER
    descriptor: int = -1
    events: int = select.POLLIN
    is_in_transit: bool = False

    def __await__(self) -> Generator[Wait]:
        yield self

    def is_over(self, now_ns: int) -> bool:
        return self.until_ns <= now_ns or (self.descriptor >= 0 and _poll([self], 0))


def _poll(waits: Sequence[Wait], timeout_s: float) -> bool:
    poller = select.poll()
    for wait in waits:
        poller.register(wait.descriptor, wait.events)
    return bool(poller.poll(timeout_s * 1000))


class SteppedNode:
    """A node process that has `lockstep.c` preloaded."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], log: Path) -> None:
        self._log = log
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._socket.settimeout(STEP_S_MAX)
        self._thread_files: dict[str, int] = {}
        self.wait = Wait()
        with theirs, log.open("w") as output:
            self.process = subprocess.Popen(
                command,
                env={**environment, "LOCKSTEP_SOCKET": str(theirs.fileno())},
                pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    def step(self, action: Action, now_ns: int) -> None:
        self._socket.send(struct.pack("qq", action, now_ns))
        self.await_idle()

    def await_idle(self) -> None:
        """Wait until the event loop and all other threads have nothing to do."""
        report, descriptors, _, _ = socket.recv_fds(self._socket, 8, 1)
        if not report:
            raise NotMeasurable(f"a node has ended: {self._log.read_text()[-2000:]}")
        if self.wait.descriptor >= 0:
            os.close(self.wait.descriptor)
        self.wait = Wait(struct.unpack("q", report)[0], descriptors[0])
        # During one scan, a thread can wake another that was already scanned, and then sleep.
        while not (self._is_asleep() and self._is_asleep()):
            time.sleep(THREAD_POLL_S)

    def _is_asleep(self) -> bool:
        """Whether the threads other than the event loop's are waiting for work."""
        threads = f"/proc/{self.process.pid}/task"
        for thread in os.listdir(threads):
            if int(thread) == self.process.pid:
                continue
            try:
                if thread not in self._thread_files:
                    self._thread_files[thread] = os.open(f"{threads}/{thread}/stat", os.O_RDONLY)
                state = os.pread(self._thread_files[thread], 100, 0).rpartition(b") ")[2][:1]
            except FileNotFoundError, ProcessLookupError:
                return False
            if state not in (b"S", b"Z"):
                return False
        return True

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self._socket.close()
        for descriptor in (*self._thread_files.values(), self.wait.descriptor):
            if descriptor >= 0:
                os.close(descriptor)


class Lockstep:
    """The scheduler of the nodes, and of the clients, which are coroutines that await `Wait`."""

    def __init__(self, nodes: Sequence[SteppedNode]) -> None:
        self._nodes = nodes
        self._clients: dict[Work, Wait] = {}
        self._main: Work | None = None
        self.now_ns = 0

    @property
    def wall_ms(self) -> int:
        return WALL_START_S * 1000 + self.now_ns // 1_000_000

    def sleep(self, duration_s: float) -> Wait:
        return Wait(self.now_ns + round(duration_s * NS_PER_S))

    def spawn(self, work: Work) -> None:
        self._clients[work] = Wait(self.now_ns)

    def cancel_spawned(self) -> None:
        for work in [work for work in self._clients if work is not self._main]:
            del self._clients[work]
            work.close()

    def order(self, action: Action) -> None:
        for node in self._nodes:
            node.step(action, self.now_ns)

    def run(self, main: Work) -> None:
        """Run until `main` returns. An exception of any client ends the run."""
        self._main = main
        self.spawn(main)
        while main in self._clients:
            has_client_run = self._run_clients()
            has_node_run = self._run_nodes()
            if not has_client_run and not has_node_run:
                self._advance()

    def _run_clients(self) -> bool:
        ready = [work for work, wait in self._clients.items() if wait.is_over(self.now_ns)]
        for work in ready:
            if work in self._clients:
                try:
                    self._clients[work] = work.send(None)
                except StopIteration:
                    del self._clients[work]
        return bool(ready)

    def _run_nodes(self) -> bool:
        has_run = False
        for node in self._nodes:
            if node.wait.is_over(self.now_ns):
                node.step(Action.RUN, self.now_ns)
                has_run = True
        return has_run

    def _advance(self) -> None:
        waits = [*self._clients.values(), *(node.wait for node in self._nodes)]
        if any(wait.is_in_transit for wait in waits):
            # The kernel is holding back bytes until one of its own timers expires.
            if not _poll([wait for wait in waits if wait.descriptor >= 0], STEP_S_MAX):
                raise NotMeasurable("a frame was transferred only in part")
            return
        self.now_ns = min(wait.until_ns for wait in waits)
        if self.now_ns > SCHEDULE_S_MAX * NS_PER_S:
            raise NotMeasurable(f"the schedule has not ended after {SCHEDULE_S_MAX} virtual seconds")
