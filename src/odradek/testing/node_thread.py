"""Runs a complete node in a thread of this process, with the same components as `odradek up` and a test-controlled disk and clock.

The node has three listeners: `CLIENT_LISTENER` for the code under test, to which faults apply; `INNER_LISTENER` for other nodes and the
test's own queries; and the controller listener.
"""

from __future__ import annotations

import asyncio
import random
import threading
from collections.abc import Mapping
from functools import partial
from typing import Final, final

from odradek.broker.assembly import NodeRun
from odradek.broker.ready_report import ReadyReport
from odradek.config.broker.own_settings import LOG_DIR_RESERVE_BYTES, WRITE_CACHING
from odradek.config.broker.settings_file import load_broker_settings
from odradek.storage.files.descriptors import DESCRIPTORS_MAX_DEFAULT, raise_descriptor_limit
from odradek.storage.files.filesystem import FileSystem
from odradek.testing.faults import Faults
from odradek.testing.moved_time import MovedClock, ProduceClock, TimeShift, moved_loop
from odradek.testing.node_log import NODE_THREAD_PREFIX, show_node_fields

CLIENT_LISTENER: Final = "PLAINTEXT"
INNER_LISTENER: Final = "INNER"
CONTROLLER_LISTENER: Final = "CONTROLLER"
# Generous limits, so that a busy machine does not fail a test.
START_S_MAX: Final = 30.0
STOP_S_MAX: Final = 30.0


class NodeDidNotStart(Exception):
    """The node failed to start. The message gives the reason."""


@final
class NodeThread:
    """One run of a node, from start to stop. The directories in `filesystem` must already be formatted."""

    def __init__(self, properties: Mapping[str, str], filesystem: FileSystem, shift: TimeShift, faults: Faults) -> None:
        # A test fills and empties the disk in an instant, and expects the next request to see that.
        self._settings = load_broker_settings({LOG_DIR_RESERVE_BYTES.name: "0", WRITE_CACHING.name: "true", **properties})
        self._filesystem = filesystem
        self._shift = shift
        self._faults = faults
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop: asyncio.Event | None = None
        self._report: ReadyReport | None = None
        self._failure: BaseException | None = None
        self._is_settled = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"{NODE_THREAD_PREFIX}{properties['node.id']}", daemon=True)

    @property
    def thread_id(self) -> int | None:
        return self._thread.ident

    def begin(self) -> None:
        """Start without waiting, because the nodes of a new cluster wait for each other."""
        show_node_fields()
        self._thread.start()

    def wait_until_ready(self) -> ReadyReport:
        """Wait until the node is ready, and return its addresses.

        Raises:
            NodeDidNotStart: the node failed or timed out.
        """
        if not self._is_settled.wait(START_S_MAX):
            raise NodeDidNotStart(f"the node is not ready after {START_S_MAX:.0f} s")
        if self._report is None:
            raise NodeDidNotStart(f"the node did not start: {self._failure}") from self._failure
        return self._report

    def begin_stop(self) -> None:
        """Request a graceful stop, as on SIGTERM. Does nothing if the node has stopped."""
        if self._loop is not None and self._stop is not None and self._thread.is_alive():
            try:
                self._loop.call_soon_threadsafe(self._stop.set)
            except RuntimeError:
                # The loop was closed in the meantime.
                return

    def wait_until_stopped(self) -> None:
        """Wait for the node to stop, and re-raise its error if it failed while serving."""
        self._thread.join(STOP_S_MAX)
        if self._thread.is_alive():
            raise TimeoutError(f"the node has not stopped after {STOP_S_MAX:.0f} s")
        if self._failure is not None and self._report is not None:
            raise self._failure

    def move_time(self, milliseconds: int) -> None:
        """Advance the node's time, so that the timers in that period fire now."""
        assert self._loop is not None
        is_moved = threading.Event()

        def move() -> None:
            self._shift.ms += milliseconds
            is_moved.set()

        self._loop.call_soon_threadsafe(move)
        is_moved.wait(START_S_MAX)

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=partial(moved_loop, self._shift)) as runner:
                runner.run(self._serve())
        except BaseException as failure:  # re-raised in the test's thread
            self._failure = failure
        finally:
            self._is_settled.set()

    async def _serve(self) -> None:
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        node = NodeRun(
            self._settings,
            self._filesystem,
            MovedClock(self._shift),
            random.Random(),
            produce_clock=ProduceClock(self._shift),
            descriptors_max=min(raise_descriptor_limit(), DESCRIPTORS_MAX_DEFAULT),
            before_dispatch=lambda dispatcher: self._faults.before(dispatcher, CLIENT_LISTENER),
        )
        await node.run(self._stop, self._on_ready)

    def _on_ready(self, report: ReadyReport) -> None:
        self._report = report
        self._is_settled.set()
