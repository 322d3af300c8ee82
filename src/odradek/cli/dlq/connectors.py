"""Requests from a Connect worker which connectors use a DLQ, and which of their records are resolved."""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final, final

from odradek.cli.common.chosen_cluster import CONNECT_URL, as_command_failure
from odradek.cli.connect.client import ENVIRONMENT, ConnectClient
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.dead_letters.core.queue import Queue, connector_queue

_DLQ_SETTING: Final = "errors.deadletterqueue.topic.name"


@final
class Connectors:
    """The worker is contacted on first use. The methods raise CommandFailed."""

    def __init__(self, admin: AdminClient, options: argparse.Namespace) -> None:
        self._admin = admin
        self._options = options
        self._is_configured = bool(options.url or os.environ.get(ENVIRONMENT) or options.context_settings.get(CONNECT_URL))
        self._topics: dict[str, str] | None = None
        self._failure: CommandFailed | None = None

    @cached_property
    def _client(self) -> ConnectClient:
        return ConnectClient(self._options)

    async def dlq_topics(self, *, is_required: bool = False) -> dict[str, str]:
        """The DLQ topic of each connector. A cluster need not have Connect, so by default a failure at the default address is a note."""
        if self._topics is None:
            try:
                if not self._is_configured:
                    await self._reject_other_cluster()
                self._topics = await asyncio.to_thread(self._request_topics)
            except CommandFailed as failure:
                self._topics, self._failure = {}, failure
                if not is_required and not self._is_configured:
                    print(f"note: connectors were not checked: {failure.what}", file=sys.stderr)
        if self._failure is not None and (is_required or self._is_configured):
            why = "Connect stores which dead letters of a connector are resolved"
            raise CommandFailed(self._failure.what, why=why, help_line="start it or pass --connect URL; --owner selects another queue")
        return self._topics

    async def _reject_other_cluster(self) -> None:
        """The worker at the default address can belong to any cluster."""
        served_id = (await asyncio.to_thread(self._client.ask, "GET")).get("kafka_cluster_id")
        if served_id != (await self._admin.describe_cluster()).cluster_id:
            raise CommandFailed("the Connect worker at the default address serves another cluster")

    def _request_topics(self) -> dict[str, str]:
        connectors = self._client.ask("GET", "connectors", query="expand=info")
        topics = {name: found["info"]["config"].get(_DLQ_SETTING) or "" for name, found in connectors.items()}
        return {name: topic.strip() for name, topic in topics.items() if topic.strip()}

    async def queue(self, connector: str, topic: TopicDescription) -> Queue | None:
        """Return None if Connect has no state for it: the connector was deleted, now uses another topic, or runs in Kafka's worker."""
        if (await self.dlq_topics(is_required=True)).get(connector) != topic.name:
            return None
        return await asyncio.to_thread(self._request_queue, connector, topic)

    def _request_queue(self, connector: str, topic: TopicDescription) -> Queue | None:
        with as_command_failure():
            if not self._client.is_odradek:
                return None
        state = self._client.find("connectors", connector, "dlq", "state")
        if state is None:
            raise CommandFailed(f"the Connect worker does not report the DLQ of {connector}", help_line="upgrade the worker")
        if state["topic_id"] != str(topic.topic_id):
            raise CommandFailed(f"the Connect worker has another topic {topic.name}", help_line="pass this cluster's with --connect URL")
        return connector_queue(connector, state)

    async def change(self, connector: str, verb: str, ids: Sequence[str]) -> Any:
        """`verb` is retry or discard."""
        return await asyncio.to_thread(self._client.ask, "POST", "connectors", connector, "dlq", verb, body={"ids": list(ids)})
