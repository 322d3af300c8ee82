"""Looks up topic, group, user and context names for shell completion. The user is waiting, so a slow lookup returns nothing."""

from __future__ import annotations

import argparse
import os
from collections.abc import Sequence
from typing import Final

from odradek.base.errors import OdradekError
from odradek.cli.common.chosen_cluster import choose_cluster, connector_of
from odradek.cli.context.store import contexts_path, read_contexts
from odradek.cli.problems import CommandFailed

TIMEOUT_S: Final = 0.8
NAMES_MAX: Final = 2_000


def known_names(kind: str, bootstrap: str | None, context: str | None) -> Sequence[str]:
    """Return the sorted names of a kind (`TOPIC`, `GROUP`, `USER`, `CONTEXT`), or nothing if the lookup fails or times out."""
    try:
        if kind == "CONTEXT":
            return sorted(read_contexts(contexts_path(os.environ)).body_by_name)
        options = argparse.Namespace(bootstrap=bootstrap, context=context)
        choose_cluster(options)
        return _of_cluster(kind, options)
    except CommandFailed, OdradekError, OSError:
        return ()


def _of_cluster(kind: str, options: argparse.Namespace) -> Sequence[str]:
    import asyncio

    from odradek.client.admin.admin_client import connected
    from odradek.client.connection.broker_connection import VERSION, ClientIdentity
    from odradek.client.connection.core.address import parse_addresses

    async def asked() -> Sequence[str]:
        identity = ClientIdentity("odradek-completion", VERSION)
        async with (
            asyncio.timeout(TIMEOUT_S),
            connected(parse_addresses(options.bootstrap), identity, timeout_s=TIMEOUT_S, connector=connector_of(options)) as admin,
        ):
            if kind == "GROUP":
                return [group.group_id for group in await admin.list_groups()]
            if kind == "USER":
                return list(await admin.users.list())
            return [topic.name for topic in (await admin.describe_topics(None)).topics.values() if not topic.is_internal]

    return sorted(asyncio.run(asked()))[:NAMES_MAX]
