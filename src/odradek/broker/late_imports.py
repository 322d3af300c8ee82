"""What a request can need and a start does not: loaded once many clients are there, while the node has nothing better to do.

A node is up in a second because handlers, coordinators and codecs are imported by the first request that needs them, and one that few
clients use stays small. Where there are many, the first member of a group would hold up all others for as long as that takes. Besides, an
import opens files, and a node whose clients hold all of its file descriptors could not serve the request. So from `CLIENTS_COUNT`
connections on everything is loaded ahead, a module at a time. A request that is faster than this loads its own. Only RE2
and snappy, which would be half of it all, wait for their first use (`base.large_library`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from odradek.base.large_library import keep_descriptors
from odradek.base.lazy_imports import NOT_FOR_START, load_now
from odradek.protocol import apis

# More than the other nodes of a usual cluster and somebody who tries something have together.
CLIENTS_COUNT: Final = 16
# One module is loaded in some milliseconds, so requests hardly notice one in so many seconds.
STEP_S: Final = 0.02
# A node that never rests is not waited for longer than so many steps.
BUSY_STEPS_MAX: Final = 10

# Beside handlers and messages: what functions of the node import when they are called.
OTHERS: Final = (
    "ctypes",
    "odradek.broker.coordinators.driver",
    "odradek.broker.coordinators.shard_runner",
    "odradek.broker.handlers.delegation_tokens",
    "odradek.broker.handlers.guard",
    "odradek.broker.logs.cleaner_runner",
    "odradek.broker.metrics.pushed_metrics",
    "odradek.broker.quorum.log_end_queries",
    "odradek.broker.transactions.effects",
    "odradek.broker.transactions.markers",
    "odradek.config.client_metrics.table",
    "odradek.config.group.table",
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
    "zstandard",
)


def late_modules() -> Iterator[str]:
    """The names of the modules. Produce, Fetch and their like have the lowest keys."""
    for module in (entry.module for entry in apis.API_BY_KEY.values()):
        yield f"odradek.protocol.messages.{module}"
        yield f"odradek.broker.handlers.{module}"
    yield from OTHERS
    yield from NOT_FOR_START


async def load_late(
    when_clients: Callable[[int, Callable[[], None]], None], turns_count: Callable[[], int], on_loaded: Callable[[], None]
) -> None:
    """Load everything, between turns: `turns_count` shows whether there were any. Then call `on_loaded`.

    `when_clients` calls back once there are so many.

    Raises:
        OSError: there is no file descriptor for it now.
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
    """Import `name` if there is such a module: not every API has a handler, nor every machine each codec or `_ctypes`."""
    try:
        load_now(name)
    except ModuleNotFoundError as error:
        if error.name not in (name, f"_{name}"):
            raise
