"""What a task needs from the worker around it, and what it is told to do. The worker lives in another thread."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol, final

from odradek.connect.client_settings import ClientSettings
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import Config, TaskId
from odradek.connect.core.source_offsets import Fields
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.plugin.catalog import ConnectorClass


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TaskPlan:
    """Everything that a task begins with. `offsets` are those of a source."""

    id: TaskId
    connector: ConnectorClass
    config: Config
    worker: WorkerSettings
    # The worker's whole configuration, for converters and clients.
    defaults: Config
    offsets: Sequence[tuple[Fields, Fields]] = ()
    # How often the connector had got new tasks by then.
    generation: int = 0
    providers: ConfigProviders = field(default_factory=ConfigProviders)

    def resolved(self) -> TaskPlan:
        """The same with the secrets to which the configuration refers; raises SettingError when one is not there."""
        return replace(self, config=self.providers.resolved(self.config))

    @property
    def has_own_process(self) -> bool:
        """As the connector's or else the worker's configuration says; without that, for connectors that do not come with Odradek."""
        chosen = self.config.get("tasks.isolation") or self.worker.tasks_isolation
        return chosen.lower() == "process" if chosen else not self.connector.__module__.startswith("odradek.")

    @property
    def client(self) -> ClientSettings:
        return ClientSettings(self.defaults, self.config)


class Host(Protocol):
    """Called from the thread of the task."""

    def on_running(self) -> None:
        """The connector is open, and records move."""
        ...

    def on_topic(self, topic: str) -> None:
        """The task uses a topic; said once for each."""
        ...

    def on_records(self, count: int) -> None:
        """The task has polled this many more records from its source, or passed them to its sink."""
        ...

    async def store_offsets(self, offsets: Sequence[tuple[Mapping[str, Any], Mapping[str, Any] | None]]) -> None:
        """Raises StoreFailed."""
        ...

    async def fence(self) -> None:
        """See to it that no former task of the connector writes any more; raises RetriableError."""
        ...

    async def owned_offsets(self) -> dict[bytes, tuple[Fields, Fields]]:
        """How far the source was read, up to now, by the keys in the topic of offsets.

        Raises:
            RetriableError: the task has other settings by now, or is another worker's.
            StoreFailed: the topic cannot be read.
        """
        ...


@final
class Signals:
    """What a task is told from outside, in its own loop."""

    def __init__(self) -> None:
        self.stop = asyncio.Event()
        self.pause_changed = asyncio.Event()
        self.is_paused = False

    def set_paused(self, is_paused: bool) -> None:
        self.is_paused = is_paused
        self.pause_changed.set()

    async def pause_s(self, seconds: float) -> None:
        """Wait, but not beyond the end of the task."""
        if seconds > 0:
            try:
                async with asyncio.timeout(seconds):
                    await self.stop.wait()
            except TimeoutError:
                return
