"""Reports that nodes of another cluster treat this controller as one of their voters.

This is how a replaced machine learns that it has created a new cluster at the address of a member. The node keeps serving, because the
sender may be the one that is misconfigured.
"""

from __future__ import annotations

import logging
from typing import Final, final

from odradek.protocol.node_problems import Problem

log = logging.getLogger(__name__)

# How long a request is reported as a problem, and the minimum time between two log lines.
REPORT_MS: Final = 60_000
_REMEDY: Final = (
    "if this machine replaces a member of that cluster, stop it, empty its data directory and start it with --join; "
    "otherwise stop or correct the sender. Before you empty the directory, copy the records that this machine has accepted"
)


@final
class ForeignRequests:
    def __init__(self) -> None:
        self._sender = ""
        self._received_ms: int | None = None
        self._logged_ms: int | None = None

    def note(self, sender: str, now_ms: int) -> None:
        self._sender = sender
        self._received_ms = now_ms
        if self._logged_ms is None or now_ms - self._logged_ms >= REPORT_MS:
            self._logged_ms = now_ms
            log.warning("another cluster expects one of its controllers at this address", extra={"sender": sender, "help": _REMEDY})

    def problems(self, node_id: int, now_ms: int) -> list[Problem]:
        if self._received_ms is None or now_ms - self._received_ms >= REPORT_MS:
            return []
        return [Problem(f"another cluster, on {self._sender}, expects one of its controllers at the address of node {node_id}", _REMEDY)]
