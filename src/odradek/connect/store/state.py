"""The state that workers share: connector configurations, statuses and source offsets. Each is a log of keyed records."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol, final

from odradek.connect.core.configs import Configs, Request, UnreadableConfig, Written
from odradek.connect.core.source_offsets import SourceOffsets
from odradek.connect.core.statuses import Statuses

log = logging.getLogger("odradek.connect")


class Kind(Enum):
    """Identifies one of the three logs."""

    CONFIG = "config"
    OFFSET = "offset"
    STATUS = "status"


@final
@dataclass(slots=True)
class State:
    """Only `replay` modifies the state. `on_config` is called after each config record, with its request if it has one."""

    configs: Configs = field(default_factory=Configs)
    statuses: Statuses = field(default_factory=Statuses)
    offsets: SourceOffsets = field(default_factory=SourceOffsets)
    on_config: Callable[[Request | None], None] = lambda _: None

    def replay(self, kind: Kind, offset: int, key: bytes | None, value: bytes | None) -> None:
        """Apply one record. Invalid records are skipped, with a warning for the config topic."""
        if kind is Kind.OFFSET:
            self.offsets.replay(key, value)
        elif kind is Kind.STATUS:
            self.statuses.replay(key, value)
        else:
            try:
                request = self.configs.replay(offset, key, value)
            except UnreadableConfig as error:
                log.warning(
                    "skipped a record in Connect's internal topics",
                    extra={
                        "offset": offset,
                        "key": key,
                        "reason": str(error),
                        "help": "check whether another client writes to the config topic",
                    },
                )
                return
            self.on_config(request)


class Store(Protocol):
    """Persists the records. When `write` returns, the state reflects them."""

    state: State
    cluster_id: str

    async def write(self, kind: Kind, records: Sequence[Written]) -> None:
        """Raises StoreFailed when the records cannot be written in time."""
        ...

    async def catch_up(self) -> None:
        """Wait until the state reflects all earlier writes by any worker. Raises StoreFailed."""
        ...

    async def catch_up_offsets(self) -> None:
        """Read all offsets, waiting for open transactions on the offset topic to end. Raises StoreFailed."""
        ...
