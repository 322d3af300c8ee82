"""Runs one worker in the current event loop: it waits for the cluster at startup, and replaces the worker if the settings ask for that."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Any, Final, final

from odradek.base.errors import Misuse
from odradek.client import ClientError
from odradek.streams.assignment.partitions import AssignmentError
from odradek.streams.errors import MisplacedKey, PositionLost
from odradek.streams.runtime.checks.access_check import access_denied
from odradek.streams.runtime.checks.deployment_check import DeploymentCheck, MembersRunning
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.membership import ShutdownRequested
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.status import State, WorkerCounters
from odradek.streams.runtime.worker import Worker
from odradek.streams.settings import TASK_TIMEOUT_MS, UNCAUGHT_RESPONSE
from odradek.streams.topology.topology import Topology

log = logging.getLogger("odradek.streams")

_RESTART_S: Final = 1.0
# A new worker would fail in the same way.
_FINAL_ERRORS: Final = (ShutdownRequested, AssignmentError, PositionLost)


@final
class WorkerSupervisor:
    """`on_state` is called after `state` has changed."""

    def __init__(self, topology: Topology, clients: Clients, directory: StateDirectory) -> None:
        self.number = clients.worker_number
        self.state = State.CREATED
        self.on_state: Callable[[], None] = lambda: None
        self._topology = topology
        self._clients = clients
        self._directory = directory
        self._counters = WorkerCounters()
        self._worker: Worker | None = None
        self._is_stopping = False
        self._interrupt: asyncio.Timeout | None = None

    async def run(self) -> None:
        """Return after `stop`, or raise the worker's error."""
        state = State.ERROR
        try:
            async with asyncio.timeout(None) as self._interrupt:
                await self._run_workers()
            state = State.NOT_RUNNING
        except TimeoutError:
            if self._interrupt is None or not self._interrupt.expired():
                raise
            state = State.NOT_RUNNING
        except asyncio.CancelledError:
            state = State.NOT_RUNNING
            raise
        finally:
            self._interrupt = None
            self._set_state(state)

    async def _run_workers(self) -> None:
        clock, settings = asyncio.get_running_loop().time, self._clients.settings
        deadline_s, has_warned = clock() + settings[TASK_TIMEOUT_MS] / 1_000, False
        suspects: set[str] = set()
        environment = self._clients.environment
        while True:
            self._worker = self._new_worker(self._topology)
            if self._is_stopping:
                return None
            try:
                if environment.compares_program or environment.places_input:
                    self._set_state(State.REBALANCING)
                    async with self._clients.admin() as admin:
                        check = DeploymentCheck(self._topology, self._clients, admin)
                        prepare = check.prepare_start if environment.compares_program else check.place_input
                        topology = await prepare(suspects)
                    if topology is not self._topology:
                        self._worker = self._new_worker(topology)
                return await self._worker.run()
            except MisplacedKey as error:
                suspects.add(error.group)
                self._set_state(State.REBALANCING)
                deadline_s = clock() + settings[TASK_TIMEOUT_MS] / 1_000
            except Exception as error:
                if self._clients.environment.compares_program and (denial := access_denied(error, self._topology, settings)):
                    raise denial from error
                if self._worker.has_started:
                    if not self._is_replaceable or self._is_stopping or isinstance(error, _FINAL_ERRORS):
                        raise
                    log.exception("a worker has failed and is replaced")
                    deadline_s = clock() + settings[TASK_TIMEOUT_MS] / 1_000
                elif not (isinstance(error, ClientError) and error.retriable and clock() < deadline_s):
                    raise
                elif isinstance(error, MembersRunning):
                    log.info("waiting for the other instances to stop their tasks")
                elif not has_warned:
                    has_warned = True
                    log.warning(
                        "the cluster is not available; the application keeps trying to start",
                        extra={"reason": str(error), "help": "check bootstrap.servers; the application fails after task.timeout.ms"},
                    )
            await asyncio.sleep(_RESTART_S)

    def _new_worker(self, topology: Topology) -> Worker:
        return Worker(topology, self._clients, self._directory, self._counters, self._on_worker_state)

    @property
    def _is_replaceable(self) -> bool:
        return self._clients.settings[UNCAUGHT_RESPONSE] == "replace_thread"

    def _on_worker_state(self, state: State) -> None:
        self._set_state(State.REBALANCING if state is State.PENDING_ERROR and self._is_replaceable else state)

    def _set_state(self, state: State) -> None:
        if state is not self.state:
            self.state = state
            self.on_state()

    def stop(self) -> None:
        """Have the worker commit and close. A worker that is still starting has nothing to commit, and is interrupted."""
        was_stopping, self._is_stopping = self._is_stopping, True
        if self._worker is not None and self._worker.has_started:
            self._worker.stop()
        elif self._interrupt is not None and not was_stopping:
            self._interrupt.reschedule(0)

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Return `function(worker, *arguments)`."""
        if self._worker is None:
            await asyncio.sleep(0)
        await self.until_readable()
        return function(self.worker, *arguments)

    @property
    def is_readable(self) -> bool:
        """False while the worker's thread is using its tasks."""
        return self._worker is None or self._worker.thread is None or not self._worker.thread.is_running

    @property
    def has_long_call(self) -> bool:
        return self._worker is not None and self._worker.thread is not None and self._worker.thread.has_long_call

    async def until_readable(self) -> None:
        while not self.is_readable:
            assert self.worker.thread is not None
            await self.worker.thread.until_stopped()

    @property
    def worker(self) -> Worker:
        if self._worker is None:
            raise Misuse("the instance was not started")
        return self._worker
