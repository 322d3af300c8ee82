"""The address of a node's metrics endpoint, shared by the command line and the endpoint."""

from __future__ import annotations

from typing import final

from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class MetricsAddress:
    """A local address. Port 0 selects any free port."""

    host: str
    port: int
