"""Keeps Kafka's scripts from destroying a service's state. They have no --force, so each rejection names the command that has it."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Mapping, Sequence
from typing import final

from odradek.base.errors import OdradekError
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, settings_of_context
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, COMMAND_CONFIG, ClusterAccess, properties_in
from odradek.cli.kafka_scripts.common.script_options import Options
from odradek.cli.problems import CommandFailed
from odradek.cli.topic.protection import warn_of_users
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.address import parse_addresses
from odradek.net.loopback import is_loopback
from odradek.security.acl import ResourceKind
from odradek.services.core.usage import LIFETIME_SETTINGS, Usage, Use
from odradek.web.clients.usage import SETTING_BY_SERVICE, usage_before_change
from odradek.web.service_topics import add_guesses, alteration_problem


class DestroysState(OdradekError):
    """Nothing was changed."""


@final
class ServiceState:
    """The methods raise ClientError."""

    def __init__(self, cluster: ClusterAccess, options: Options) -> None:
        self._admin = AdminClient(cluster.requester, cluster.timeout_s)
        self._options = options

    async def check_removal(self, topics: Collection[str], verb: str) -> None:
        """`verb` is delete or truncate. Raises DestroysState."""
        usage = await self._reported()
        for topic, use in (await self._protected(usage, topics)).items():
            raise DestroysState(f"Topic '{topic}' {use.purpose}. Only `odradek topic {verb} --force` can {verb} it.")
        warn_of_users(usage, topics)

    async def check_alteration(self, topics: Collection[str], *, partitions: int | None, settings: Mapping[str, str | None]) -> None:
        """Raises DestroysState."""
        if partitions is None and settings.keys().isdisjoint(LIFETIME_SETTINGS):
            return
        command = "alter" if partitions is None else "grow"
        usage = await self._reported()
        for topic, use in (await self._protected(usage, topics)).items():
            if problem := await alteration_problem(self._admin, topic, use, partitions, settings):
                raise DestroysState(f"Topic '{topic}' {use.purpose}, so {problem}. Only `odradek topic {command} --force` overrides this.")

    async def changeable_groups(self, group_ids: Sequence[str], command: str) -> list[str]:
        """Print an error for each protected group, and return the others, as Kafka's script does with active groups."""
        usage = await self._reported()
        changeable = []
        for group_id in group_ids:
            if use := usage.protection(group_id, ResourceKind.GROUP):
                print(f"\nError: Group '{group_id}' {use.purpose}. Only `odradek group {command} --force` can change it.")
            else:
                changeable.append(group_id)
        return changeable

    async def _protected(self, usage: Usage, topics: Collection[str]) -> dict[str, Use]:
        """A topic that does not exist is left to the broker's error."""
        existing = (await self._admin.describe_topics(None)).topics
        names = [topic for topic in topics if topic in existing]
        await add_guesses(usage, self._admin, names)
        return {name: use for name in names if (use := usage.protection(name))}

    async def _reported(self) -> Usage:
        bootstrap = self._options.value(BOOTSTRAP) or ""
        context = _service_context(bootstrap, properties_in(self._options.value(COMMAND_CONFIG)))
        usage, notes = await usage_before_change(self._admin, bootstrap, context, {})
        for note in notes:
            print(f"warning: {note}", file=sys.stderr)
        return usage


def _service_context(bootstrap: str, config: Mapping[str, str]) -> Mapping[str, str]:
    """The settings that locate the services: those of `--command-config`, or else the current context if it is for the same cluster."""
    if not config.keys().isdisjoint(SETTING_BY_SERVICE.values()):
        return config
    try:
        context = settings_of_context(None, os.environ)
    except CommandFailed as error:
        print(f"warning: the services' topics are guessed: {error}", file=sys.stderr)
        return config
    if context and not _endpoints(context[BOOTSTRAP_SERVERS]).isdisjoint(_endpoints(bootstrap)):
        return context
    return config


def _endpoints(bootstrap: str) -> set[tuple[str, int]]:
    return {("localhost" if is_loopback(address.host) else address.host, address.port) for address in parse_addresses(bootstrap)}
