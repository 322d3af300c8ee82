"""Administers any Kafka cluster: topics, groups, settings, access control and brokers.

    async with Admin("127.0.0.1:9092") as admin:
        await admin.create_topics({"orders": NewTopic(partition_count=6)})
        for group in await admin.list_groups():
            print(group.group_id, group.state)

The context manager returns an `AdminClient`. Settings use Kafka's names, as they do for producers and consumers.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from types import TracebackType
from typing import final

from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.config.client.admin_settings import ADMIN_SETTINGS, DEFAULT_API_TIMEOUT_MS
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS, CLIENT_ID, REQUEST_TIMEOUT_MS, SOCKET_CONNECTION_SETUP_TIMEOUT_MS
from odradek.config.client.load import Given, load_client_settings


@final
class Admin:
    """Settings have Kafka's names: `Admin("127.0.0.1:9092", {"default.api.timeout.ms": 5000})`.

    >>> async with Admin("127.0.0.1:9092") as admin:
    ...     groups = await admin.list_groups()
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
    ) -> None:
        """Raises SettingError for an unknown or invalid setting, and Misuse for conflicting settings."""
        given = dict(settings or {}) | ({BOOTSTRAP_SERVERS.name: bootstrap} if bootstrap is not None else {})
        self._settings = load_client_settings(ADMIN_SETTINGS, given)
        self._pool = NodePool(
            parse_addresses(",".join(self._settings[BOOTSTRAP_SERVERS])),
            ClientIdentity(self._settings[CLIENT_ID] or "odradek-admin", VERSION),
            connector=connector or connector_for(self._settings, token),
            rng=rng,
            connect_timeout_s=self._settings[SOCKET_CONNECTION_SETUP_TIMEOUT_MS] / 1_000,
        )

    async def __aenter__(self) -> AdminClient:
        await self._pool.__aenter__()
        requester = Requester(self._pool, request_timeout_s=self._settings[REQUEST_TIMEOUT_MS] / 1_000)
        return AdminClient(requester, self._settings[DEFAULT_API_TIMEOUT_MS] / 1_000)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self._pool.__aexit__(kind, error, trace)
