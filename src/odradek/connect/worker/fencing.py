"""Fences a source's zombie tasks before new tasks write transactionally (`DistributedHerder.fenceZombieSourceTasks`).

A task automatically fences its predecessor with the same number. That is not enough if there are now fewer tasks or the work is divided
differently, so the leader fences all previous tasks, once per generation of task configurations.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from typing import final

from odradek.base.json_value import compact_json
from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.configs import TaskId
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.exact_writing import transactional_id
from odradek.connect.worker.asking_leader import ask_leader
from odradek.connect.worker.connectors import Connectors
from odradek.web.refusal import HttpRefusal


@final
class Fencing:
    """Any worker can call `fence`. Only the leader runs `carry_out`."""

    def __init__(self, connectors: Connectors, settings: WorkerSettings, client: ClientSettings) -> None:
        self._connectors = connectors
        self._settings = settings
        self._client = client
        self._rounds: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def fence(self, name: str) -> None:
        """Return when the connector's tasks may start. Raises RetriableError if they may not start yet."""
        if not self._connectors.membership.place.is_leading:
            await ask_leader(self._connectors, "PUT", name, "fence", compact_json({"connector": name}))
            return
        try:
            await self.carry_out(name)
        except HttpRefusal as refusal:
            raise RetriableError(str(refusal)) from refusal

    async def carry_out(self, name: str) -> None:
        """Raises HttpRefusal."""
        await self._connectors.lead()
        config = self._connectors.config(name)
        if self._connectors.kind(config) == "sink":
            raise HttpRefusal(400, f"Connector {name} is not a source connector")
        try:
            await self._connectors.store.catch_up()
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error
        configs = self._connectors.store.state.configs
        async with self._rounds[name]:
            if name not in configs.to_fence:
                return
            generation = configs.generations[name]
            former, new = configs.fenced_counts.get(name, 0), configs.task_counts.get(name, 0)
            if (former, new) != (1, 1):
                await self._fence(name, former)
            await self._connectors.note_fencing(name, generation)

    async def _fence(self, name: str, count: int) -> None:
        if not count:
            return
        ids = [transactional_id(self._settings.group_id, TaskId(name, index)) for index in range(count)]
        try:
            async with Admin(settings=self._client.of_connector(self._connectors.config(name)).admin()) as admin:
                await asyncio.gather(*(admin.fence_producer(one) for one in ids))
        except ClientError as error:
            raise HttpRefusal(500, f"Failed to fence the former tasks of connector {name}: {error}") from error
