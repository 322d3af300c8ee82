"""A controller's connections to the other standbys of its primary (`standby/siblings.py`).

They use the security settings of the link to the primary, because every standby copies the primary's users. For example, `north` connects
to `west` as the user with which it follows `east`. If `west` has another CA, that fails, and `errors` has the reason for the status.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.config.broker.standby_link import StandbyLink
from odradek.protocol import standby
from odradek.protocol.standby import Json


@final
class SiblingClients:
    """`errors` has the reason why the latest query of each sibling has returned no fork."""

    def __init__(self, parts: StandbyParts) -> None:
        self._parts = parts
        self._clients: dict[str, tuple[StandbyLink, PrimaryClient]] = {}
        self.errors: dict[str, str] = {}

    def close(self) -> None:
        for _, client in self._clients.values():
            client.close()
        self._clients.clear()

    async def forks(self, links: Mapping[str, StandbyLink]) -> dict[str, Json | None]:
        """Each sibling's answer to FORK, or None if it is not a primary. Those that do not respond are omitted."""
        for sibling_id, (link, client) in list(self._clients.items()):
            if links.get(sibling_id) != link:
                client.close()
                del self._clients[sibling_id]
                self.errors.pop(sibling_id, None)
        forks: dict[str, Json | None] = {}

        async def query(sibling_id: str) -> None:
            try:
                forks[sibling_id] = await self._fork_of(sibling_id, links[sibling_id])
                self.errors.pop(sibling_id, None)
            except CALL_ERRORS as error:
                self.errors[sibling_id] = f"a request to {links[sibling_id].servers} failed: {reason_of(error)}"

        await asyncio.gather(*map(query, sorted(links)))
        return forks

    async def _fork_of(self, sibling_id: str, link: StandbyLink) -> Json | None:
        if sibling_id not in self._clients:
            self._clients[sibling_id] = (link, PrimaryClient(self._parts, link))
        client = self._clients[sibling_id][1]
        try:
            fork = await client.fork()
        except RequestRefused as error:
            if error.code is ErrorCode.POLICY_VIOLATION:
                return None
            raise
        if fork["cluster_id"] != sibling_id:
            client.try_next_server()
            raise RequestRefused(ErrorCode.INCONSISTENT_CLUSTER_ID, f"the address now leads to cluster {fork['cluster_id']}")
        return fork

    async def announce(self, sibling_id: str) -> None:
        """Tell a promoted sibling that this cluster accepts writes too. Raises one of `CALL_ERRORS`."""
        command = {"op": standby.ANNOUNCE, "cluster_id": self._parts.cluster_id, "primary_id": sibling_id, "is_sibling": True}
        await self._clients[sibling_id][1].command(command)
