"""Keeps the connectors assigned to this worker running, paused or stopped, according to their target states."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from dataclasses import dataclass
from typing import final

from odradek.connect.access.rights import Denial, Rights
from odradek.connect.core.configs import CONNECTOR, Config, Configs, TargetState, TaskId
from odradek.connect.core.statuses import State
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.errors import AccessDenied
from odradek.connect.worker.connector_run import ConnectorRun, Publish
from odradek.connect.worker.status_writer import StatusWriter


@final
@dataclass(frozen=True, slots=True)
class _Run:
    config: Config
    target: TargetState
    denial: Denial | None
    # None if the connector is paused, stopped or denied.
    task: asyncio.Task[None] | None


@final
class ConnectorRuns:
    """The worker's loop calls `update` after every change."""

    def __init__(self, catalog: Catalog, configs: Configs, statuses: StatusWriter, publish: Publish, rights: Rights) -> None:
        self._catalog = catalog
        self._configs = configs
        self._statuses = statuses
        self._publish = publish
        self._rights = rights
        self._runs: dict[str, _Run] = {}

    def held(self) -> frozenset[TaskId]:
        return frozenset(TaskId(name, CONNECTOR) for name in self._runs)

    def update(self, work: Collection[TaskId]) -> None:
        """Start and stop connectors to match the assignment and the configurations."""
        own = {one.connector for one in work if one.task == CONNECTOR and one.connector in self._configs.connectors}
        for name, run in list(self._runs.items()):
            if name not in own or run.config != self._configs.connectors[name] or run.target is not self._configs.target(name):
                self.end(name)
                if name not in own:
                    self._statuses.say(TaskId(name, CONNECTOR), State.UNASSIGNED)
            elif run.denial != self._rights.denial(run.config):
                self.end(name)
        for name in own - self._runs.keys():
            self._begin(name)

    def _begin(self, name: str) -> None:
        config, target = self._configs.connectors[name], self._configs.target(name)
        task, denial = None, self._rights.denial(config)
        if target is TargetState.STARTED and denial is not None:
            self._statuses.say(TaskId(name, CONNECTOR), State.FAILED, AccessDenied(self._rights.report(config, denial)))
        elif target is TargetState.STARTED:
            run = ConnectorRun(name, config, self._catalog, self._configs, self._rights.client, self._statuses, self._publish)
            task = asyncio.create_task(run.run(), name=f"connector {name}")
        else:
            self._statuses.say(TaskId(name, CONNECTOR), State(target))
        self._runs[name] = _Run(config, target, denial, task)

    def end(self, name: str) -> None:
        """Stop a connector. The next `update` restarts it if it is still assigned to this worker."""
        run = self._runs.pop(name, None)
        if run is not None and run.task is not None:
            run.task.cancel()

    def end_all(self) -> None:
        for name in list(self._runs):
            self.end(name)
            self._statuses.say(TaskId(name, CONNECTOR), State.UNASSIGNED)
