"""Sends task configurations from the worker that runs a connector to the leader, which writes them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import final

from odradek.base.json_value import compact_json
from odradek.connect.core.configs import Config
from odradek.connect.worker.asking_leader import ask_leader
from odradek.connect.worker.connectors import Connectors


@final
class Publisher:
    """Writes the configurations directly if this worker is the leader."""

    def __init__(self, connectors: Connectors) -> None:
        self._connectors = connectors

    async def publish(self, name: str, configs: Sequence[Config]) -> None:
        """Raises RetriableError if the leader does not accept the configurations now."""
        if self._connectors.membership.place.is_leading:
            await self._connectors.publish(name, configs)
        else:
            await ask_leader(self._connectors, "POST", name, "tasks", compact_json([dict(one) for one in configs]))
