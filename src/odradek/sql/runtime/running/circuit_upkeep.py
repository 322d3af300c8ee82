"""The periodic work for the circuit views of one engine. One task does it for all of them."""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.sql.runtime.circuits.circuits import Circuits
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.lag_log import REPEAT_S
from odradek.sql.runtime.running.view_reports import CHECK_S, ViewReports
from odradek.sql.runtime.server.services import Services

log = logging.getLogger("odradek.sql")

_FORMER_RETRY_S: Final = 60.0


@final
class CircuitUpkeep:
    """`internal_topics` selects those of an application id from a list of names, and `directory` returns its state directory."""

    def __init__(
        self,
        services: Services,
        circuits: Circuits,
        demand_circuits: Callable[[Collection[str]], None],
        internal_topics: Callable[[str, Collection[str]], list[str]],
        directory: Callable[[str], Path],
    ) -> None:
        self.reports: dict[CircuitRunner, ViewReports] = {}
        self._services, self._circuits, self._demand_circuits = services, circuits, demand_circuits
        self._internal_topics, self._directory = internal_topics, directory
        # The views without any remains of a Streams application.
        self._cleaned: set[CircuitRunner] = set()
        self._retry_s = 0.0
        self._warned_s: dict[CircuitRunner, float] = {}

    async def run(self, *, runs_all: bool) -> None:
        if runs_all:
            await self._circuits.remove_unused_files()
        while True:
            await asyncio.sleep(CHECK_S)
            runners = list(self.reports)
            self._log_delays(runners)
            self._demand_for_others(runners)
            await self._remove_applications(runners)
            for reports in list(self.reports.values()):
                await reports.check()

    def _log_delays(self, runners: Sequence[CircuitRunner]) -> None:
        now_s, warned_s = self._services.loop.time(), {}
        for runner in runners:
            view, last_s = runner.view, self._warned_s.get(runner)
            if runner.is_active and view.is_late:
                is_due = last_s is None or now_s - last_s >= REPEAT_S
                warned_s[runner] = now_s if last_s is None or is_due else last_s
                if is_due:
                    details = {"view": view.name, "is_backfilling": view.is_backfilling, "lag": view.lag, "behind_s": round(view.seconds)}
                    log.warning("a materialized view is behind its sources", extra=details | {"cpu_s": round(runner.member.cpu_s, 1)})
            elif last_s is not None and runner.is_active:
                log.info("a materialized view has caught up", extra={"view": view.name})
        self._warned_s = warned_s

    def _demand_for_others(self, runners: Sequence[CircuitRunner]) -> None:
        """An embedded engine that is elected also publishes the views that only other embedded engines have needed."""
        sources = {runner.circuit.id for runner in runners if runner.publication.is_elected and runner.publication.member_count > 1}
        if sources:
            self._demand_circuits(sources)

    async def _remove_applications(self, runners: Sequence[CircuitRunner]) -> None:
        """Once a view is published, remove its Streams application (data formats up to 8), and a replacement's staging topic."""
        # A publication also fails if a server has started the application again.
        self._cleaned.intersection_update(runner for runner in runners if runner.view_output.failure is None)
        due = [runner for runner in runners if runner not in self._cleaned and runner.has_taken_over]
        if not due or self._services.loop.time() < self._retry_s:
            return
        cluster, ids = self._services.cluster, [runner.deployment.application_id for runner in due]
        try:
            # Kafka deletes no group that has a member.
            await cluster.admin.delete_groups(ids)
            remaining = {group.group_id for group in await cluster.admin.list_groups()}
            names = await cluster.topic_names()
            for runner, application_id in zip(due, ids, strict=True):
                if application_id in remaining:
                    continue
                await cluster.delete_topics(self._internal_topics(application_id, names))
                with suppress(OdradekError):
                    await asyncio.to_thread(shutil.rmtree, self._directory(application_id), ignore_errors=True)
                self._cleaned.add(runner)
        except (OdradekError, TimeoutError) as error:
            log.warning(
                "the former state of views cannot be removed; retrying",
                extra={
                    "reason": str(error),
                    "help": (
                        "check that Kafka is available, and that the server has Delete on the internal topics and groups "
                        "of the earlier release"
                    ),
                },
            )
        if not self._cleaned.issuperset(due):
            self._retry_s = self._services.loop.time() + _FORMER_RETRY_S
