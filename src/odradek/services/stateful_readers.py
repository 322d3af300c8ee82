"""Finds the Streams applications and SQL queries whose state depends on the partition count of a topic."""

from __future__ import annotations

import base64
import re
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.services.core.offset_values import is_position_topic

# An Odradek task commits a value with such a name for each of its stores (`streams.stores.signatures`, which needs the streams extra).
_STORE_SIGNATURE: Final = b"type:"
_SQL_GROUP: Final = re.compile(r"_confluent-ksql-.*?query_(.+)")


async def growth_warnings(admin: AdminClient, topic: str) -> list[str]:
    try:
        changelogs = [name for name in (await admin.describe_topics(None)).topics if name.endswith("-changelog")]
        changelogs = [name for name in changelogs if not is_position_topic(name)]
        prefixes = {name[: dash.start()] for name in changelogs for dash in re.finditer("-", name)}
        groups = [one.group_id for one in await admin.list_groups() if one.group_id in prefixes] if prefixes else []
        committed = (await admin.committed_offsets(groups)).all() if groups else {}
    except ClientError as error:
        return [f"warning: cannot check whether an application keeps state by the topic's partitions: {error}"]
    warnings = []
    for group_id, offsets in sorted(committed.items()):
        stateful = {partition.topic for partition, one in offsets.items() if _has_stores(one.metadata)}
        if topic in (stateful or {partition.topic for partition in offsets}):
            warnings.append(_warning(group_id, stateful))
    return warnings


def _has_stores(metadata: str | None) -> bool:
    with suppress(ValueError):
        return _STORE_SIGNATURE in base64.b64decode(metadata or "")
    return False


def _warning(group_id: str, stateful: Collection[str]) -> str:
    """Java does not record which of its tasks have stores."""
    if not stateful:
        return f'warning: the application "{group_id}" reads the topic and has state, so it may stop until it is reset'
    if query := _SQL_GROUP.fullmatch(group_id):
        return f"warning: the SQL query {query[1]} keeps state by these partitions, and will stop until you run `REPARTITION {query[1]};`"
    return f'warning: the application "{group_id}" keeps state by these partitions, and will stop until you run `odradek streams rebuild`'
