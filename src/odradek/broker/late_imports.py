"""Preloads the modules that requests need but startup does not, in idle time, once the node has many clients.

Handlers, coordinators and codecs are imported on first use, so that a node starts in a second and stays small with few clients. With many
clients, such an import would delay all the others. An import also opens files, which fails if clients hold all file descriptors. From
`CLIENTS_COUNT` connections on, the modules are therefore preloaded one at a time; a request that arrives earlier still imports what it
needs. Only RE2 and snappy, which would be half of the total, always wait for their first use (`base.large_library`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from odradek.base.large_library import keep_descriptors
from odradek.base.lazy_imports import NOT_FOR_START, load_now
from odradek.protocol import apis

# More connections than the other nodes of a typical cluster and an occasional user open together.
CLIENTS_COUNT: Final = 16
# A module loads in a few milliseconds, so one per interval barely affects requests.
STEP_S: Final = 0.02
# On a node that is never idle, the next module is loaded after this many steps.
BUSY_STEPS_MAX: Final = 10

# Modules other than handlers and messages that the node's functions import lazily.
OTHERS: Final = (
    "ctypes",
    "odradek.broker.coordinators.driver",
    "odradek.broker.coordinators.shard_runner",
    "odradek.broker.fetch.rejection",
    "odradek.broker.handlers.acl_changes",
    "odradek.broker.handlers.delegation_tokens",
    "odradek.broker.handlers.guard",
    "odradek.broker.handlers.standby",
    "odradek.broker.handlers.trace",
    "odradek.broker.logs.cleaner_runner",
    "odradek.broker.metrics.pushed_metrics",
    "odradek.broker.produce.schemas.enforcement",
    "odradek.broker.quorum.log_end_queries",
    "odradek.broker.share.path",
    "odradek.broker.share_state.persister",
    "odradek.broker.share_state.write_path",
    "odradek.broker.standby.service",
    "odradek.controller.standby_marks",
    "odradek.broker.transactions.effects",
    "odradek.broker.transactions.markers",
    "odradek.config.client_metrics.table",
    "odradek.config.group.table",
    "odradek.config.redaction",
    "odradek.controller.read_only",
    "odradek.coordinator.group.consumer.steps",
    "odradek.coordinator.group.records",
    "odradek.coordinator.group.settings",
    "odradek.coordinator.group.shard",
    "odradek.coordinator.group.consumer.topic_regex",
    "odradek.coordinator.transaction.records",
    "odradek.coordinator.transaction.settings",
    "odradek.coordinator.transaction.shard",
    "odradek.raft.wire.codecs",
    "odradek.records.lz4_framing",
    "odradek.records.snappy_framing",
    "odradek.records.zstd_framing",
)


def late_modules() -> Iterator[str]:
    """Yield the module names in API key order, which puts Produce and Fetch first."""
    for module in (entry.module for entry in apis.API_BY_KEY.values()):
        yield f"odradek.protocol.messages.{module}"
        yield f"odradek.broker.handlers.{module}"
    yield from OTHERS
    yield from NOT_FOR_START


async def load_late(
    when_clients: Callable[[int, Callable[[], None]], None], turns_count: Callable[[], int], on_loaded: Callable[[], None]
) -> None:
    """Import all modules, preferring times when `turns_count` shows no activity, and then call `on_loaded`.

    `when_clients(count, callback)` calls back once there are `count` connections.

    Raises:
        OSError: no file descriptor is available.
    """
    are_many = asyncio.Event()
    when_clients(CLIENTS_COUNT, are_many.set)
    await are_many.wait()
    keep_descriptors()
    for name in late_modules():
        for _ in range(BUSY_STEPS_MAX):
            before = turns_count()
            await asyncio.sleep(STEP_S)
            if turns_count() == before:
                break
        load(name)
    on_loaded()


def load(name: str) -> None:
    """Import `name` if it exists. Not every API has a handler, and not every machine has each codec or `_ctypes`."""
    try:
        load_now(name)
    except ModuleNotFoundError as error:
        if error.name not in (name, f"_{name}"):
            raise
