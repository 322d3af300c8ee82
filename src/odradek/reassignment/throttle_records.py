"""Stores in the cluster's metadata what is needed to undo a throttle, so that any operator can remove it.

A record is a client metrics subscription (KIP-714) that matches no client. Unlike a topic or a group's offsets, it has no replicas that a
drain would have to move, it does not expire, and it needs only the ACLs that the throttle rates need. Kafka has no conditional update, so
each command adds separate records. Their names sort in the order of the changes.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.replication_throttle import ThrottleChanges
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.config.client_metrics.table import MATCH, METRICS
from odradek.config.resource_type import ResourceType
from odradek.reassignment.errors import OperationFailed

# A change of settings reaches the broker that describes them within milliseconds.
SETTLE_CHECKS_MAX: Final = 50
SETTLE_PAUSE_S: Final = 0.1
# A config value has at most 32,767 characters, and a replica takes at most 24.
RECORD_CHARACTERS_MAX: Final = 30_000
REPLICAS_PER_PART: Final = 1_000
_KIND: Final = ResourceType.CLIENT_METRICS
_NAME: Final = re.compile(r"odradek-throttle-(\d{6})-\w+")
_NO_CLIENT: Final = "client_instance_id=none"


def new_records(changes: ThrottleChanges, existing: Collection[str], command_id: str) -> dict[str, ThrottleChanges]:
    """Split `changes` into records that fit into a config value, with names that sort after the `existing` ones."""
    records: list[ThrottleChanges] = []
    free = 0
    for part in _parts(changes):
        size = len(_encode(part))
        if size > free:
            records.append(ThrottleChanges())
            free = RECORD_CHARACTERS_MAX
        records[-1].merge(part)
        free -= size
    last = max((int(found[1]) for name in existing if (found := _NAME.fullmatch(name))), default=0)
    return {f"odradek-throttle-{number:06}-{command_id}": record for number, record in enumerate(records, last + 1)}


async def read_records(admin: AdminClient) -> dict[str, ThrottleChanges]:
    """The records by name.

    Raises:
        OperationFailed: a record is not valid.
        ClientError: a request failed; see `is_unavailable`.
    """
    listed = [resource for resource in await admin.settings.list(_KIND, is_monotonic=True) if _NAME.fullmatch(resource.name)]
    described = (await admin.settings.describe(listed, [METRICS.name], is_monotonic=True)).all()
    return {one.name: _decode(one.name, text) for one, found in described.items() if (text := found[METRICS.name].value)}


async def write_records(admin: AdminClient, records: Mapping[str, ThrottleChanges]) -> None:
    """Store the records, delete the empty ones, and wait until that is visible.

    Raises:
        ClientError: a request failed; see `is_unavailable`.
    """
    if not records:
        return
    changes = {
        Resource(_KIND, name): {METRICS.name: None if one.is_empty else _encode(one), MATCH.name: None if one.is_empty else _NO_CLIENT}
        for name, one in records.items()
    }
    (await admin.settings.alter(changes)).all()
    for _ in range(SETTLE_CHECKS_MAX):
        stored = await read_records(admin)
        if all(stored.get(name, ThrottleChanges()) == record for name, record in records.items()):
            return
        await asyncio.sleep(SETTLE_PAUSE_S)


def is_unavailable(error: Exception) -> bool:
    """Whether the cluster does not support the request, or does not allow it for this user."""
    lasting = (
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.POLICY_VIOLATION,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.UNSUPPORTED_VERSION,
    )
    return isinstance(error, UnsupportedByBroker) or (isinstance(error, BrokerError) and error.code in lasting)


def _parts(changes: ThrottleChanges) -> Iterator[ThrottleChanges]:
    for broker in changes.written_rates:
        yield changes.limited_to([broker], ())
    for topic, settings in changes.added_replicas.items():
        for name, added in settings.items():
            for start in range(0, len(added), REPLICAS_PER_PART):
                yield ThrottleChanges(added_replicas={topic: {name: added[start : start + REPLICAS_PER_PART]}})


def _encode(changes: ThrottleChanges) -> str:
    # The config is a list, which a broker would split at commas and deduplicate. No topic name or rate contains a semicolon.
    return json.dumps(asdict(changes), separators=(";", ":"))


def _decode(name: str, text: str) -> ThrottleChanges:
    try:
        return ThrottleChanges(**json.loads(text.replace(";", ",")))
    except (ValueError, TypeError) as error:
        raise OperationFailed(
            f"cannot read the client metrics subscription {name}, which records the throttle of an interrupted command: {error}",
            help_line="check the replication.throttled settings of the brokers and topics, then delete the subscription",
        ) from error
