"""Cordons brokers, so that they keep their replicas and receive no new ones (`cordoned.log.dirs`, KIP-1066; Kafka 4.3 and later)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError
from odradek.config.broker.log_settings import ALL_LOG_DIRS, CORDONED_LOG_DIRS
from odradek.reassignment.checks import check_known
from odradek.reassignment.errors import OperationFailed

# A broker applies the setting within milliseconds.
CHECKS_MAX: Final = 50
PAUSE_S: Final = 0.1
# This topic is only validated, never created.
PROBE_TOPIC: Final = "odradek-uncordon-check"


async def check_running(admin: AdminClient, broker_ids: Collection[int]) -> None:
    """Only a running broker can change its cordon.

    Raises:
        OperationFailed: a broker is unknown or down.
    """
    brokers = (await admin.describe_cluster()).brokers
    check_known(broker_ids, brokers)
    for broker_id in broker_ids:
        if brokers[broker_id].is_fenced:
            raise OperationFailed(f"broker {broker_id} is down, so its cordon cannot be changed", help_line="start it first")


async def set_cordon(admin: AdminClient, broker_ids: Collection[int], *, is_cordoned: bool) -> None:
    """Cordon or uncordon all log directories of these brokers, and wait until the brokers report that.

    Raises:
        OperationFailed: a broker is unknown or down, or did not apply the change.
        ClientError: the change was rejected.
    """
    await check_running(admin, broker_ids)
    (await admin.alter_broker_settings(broker_ids, {CORDONED_LOG_DIRS.name: ALL_LOG_DIRS if is_cordoned else None})).all()
    for _ in range(CHECKS_MAX):
        described = (await admin.log_directories.describe(broker_ids, with_replicas=False)).all()
        waiting = [
            broker_id
            for broker_id, directories in described.items()
            if any(one.is_cordoned != is_cordoned for one in directories.values() if one.error is None)
        ]
        if not waiting:
            if not is_cordoned:
                await _await_controller(admin, broker_ids)
            return
        await asyncio.sleep(PAUSE_S)
    if is_cordoned:
        # An older broker stores an unknown setting, which would take effect unexpectedly after an upgrade.
        await admin.alter_broker_settings(waiting, {CORDONED_LOG_DIRS.name: None})
        raise OperationFailed(f"broker {waiting[0]} does not support cordons", why="they need Apache Kafka 4.3 or later, or Odradek")
    raise OperationFailed(f"broker {waiting[0]} is still cordoned", help_line=f"remove {CORDONED_LOG_DIRS.name} from its properties file")


async def _await_controller(admin: AdminClient, broker_ids: Collection[int]) -> None:
    """Wait until a controller of Kafka after 4.3.1 accepts these brokers in assignments, which takes their next heartbeats.

    No request describes what the controller knows. A user who may not create topics gets another error, and does not wait.
    """
    for _ in range(CHECKS_MAX):
        probed = await admin.create_topics({PROBE_TOPIC: NewTopic(assignments=[list(broker_ids)])}, is_dry_run=True)
        error = probed.refused.get(PROBE_TOPIC)
        if not (isinstance(error, BrokerError) and error.code == ErrorCode.INVALID_REPLICA_ASSIGNMENT):
            return
        await asyncio.sleep(PAUSE_S)
