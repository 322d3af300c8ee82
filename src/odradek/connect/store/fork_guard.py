"""Stops the connectors that a forked cluster has copied from its original.

Suppose an operator forks a backup of production, and starts it with `--all`. Its sinks would write to production's tables, and its sources
would take production's replication slots. So the first worker stops every connector before it runs any, and records that in the config
topic. The operator can then change a connector's settings, and resume it. Until then, purging the connector leaves its database alone.
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.base.errors import StartRefused
from odradek.client.admin.admin import Admin
from odradek.client.admin.requests import Questions
from odradek.client.admin.standby import optional_status
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.configs import TargetState, Written, fork_record, target_record, task_records
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.state import Kind
from odradek.connect.store.topic_store import TopicStore
from odradek.protocol.standby import StandbyStatus

log = logging.getLogger("odradek.connect")

QUERY_S_MAX: Final = 30.0


async def is_fork(status: StandbyStatus | None, client: ClientSettings) -> bool:
    """`status` is None on another kind of cluster, but also if the worker has started before its brokers. Raises ClientError."""
    if status is None:
        async with Admin(settings=client.admin()) as admin:
            broker_ids = [broker_id for broker_id, broker in (await admin.describe_cluster()).brokers.items() if not broker.is_fenced]
            status = await optional_status(Questions(admin.requester, QUERY_S_MAX), min(broker_ids)) if broker_ids else None
    return status is not None and status.is_fork


async def stop_copied_connectors(store: TopicStore) -> None:
    """Call this only in a fork. It changes nothing after the first time. Raises StartRefused."""
    configs = store.state.configs
    if configs.fork_id == store.cluster_id:
        return
    names = sorted(configs.connectors)
    records: list[Written] = []
    for name in names:
        records += [*task_records(name, []), target_record(name, TargetState.STOPPED, is_copied=True)]
    try:
        await store.write(Kind.CONFIG, records)
        # Only now, so that a worker that fails in between leaves the work to the next one.
        await store.write(Kind.CONFIG, [fork_record(store.cluster_id)])
    except StoreFailed as error:
        raise StartRefused(f"this cluster is a fork, and its copied connectors could not be stopped: {error}") from error
    for name in names:
        log.warning(
            "stopped a connector that this fork has copied; change its database or target, and run `odradek connect resume`",
            extra={"connector": name},
        )
