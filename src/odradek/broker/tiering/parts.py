"""The dependencies that copying and expiration share: the store, its thread pool, the retry backoff, and the metric counters."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, ParamSpec, Protocol, TypeVar

from odradek.base.backoff import Backoff
from odradek.base.clock import Clock
from odradek.base.identifiers import NodeId, Uuid
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.replicas.partition import Partition
from odradek.broker.tiering.metadata_topic import Identity
from odradek.config.broker.remote_settings import (
    REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MAX_MS,
    REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MS,
    REMOTE_LOG_MANAGER_TASK_RETRY_JITTER,
)
from odradek.storage.tiered.remote_log import RemoteLog, RemoteLogRecord
from odradek.storage.tiered.store import SegmentStore

if TYPE_CHECKING:
    from odradek.metadata.topics import TopicImage

P = ParamSpec("P")
T = TypeVar("T")


class SegmentMetadata(Protocol):
    """The remote segment metadata: `MetadataTopic`, or a fake in tests."""

    @property
    def topic(self) -> TopicImage | None: ...

    def follow(self, indexes: set[int]) -> None: ...

    def remote_log(self, topic_id: Uuid, index: int) -> RemoteLog | None: ...

    def logs_of(self, index: int) -> Iterator[tuple[Identity, RemoteLog]]: ...

    async def publish(self, record: RemoteLogRecord) -> None: ...

    def close(self) -> None: ...


@dataclass(slots=True)
class TieringCounts:
    """Counters since the node started, by topic (`BrokerTopicMetrics`)."""

    copies: Counter[str] = field(default_factory=Counter)
    copied_bytes: Counter[str] = field(default_factory=Counter)
    failed_copies: Counter[str] = field(default_factory=Counter)
    deletions: Counter[str] = field(default_factory=Counter)
    failed_deletions: Counter[str] = field(default_factory=Counter)


@dataclass(slots=True, kw_only=True, eq=False)
class TieringParts:
    """The shared dependencies of copying and deletion. `being_copied` has the ids of the segments whose copy is in progress."""

    node_id: NodeId
    cluster_id: str
    store: SegmentStore
    metadata: SegmentMetadata
    pool: Executor
    clock: Clock
    rng: random.Random
    configuration: DynamicConfiguration
    # Whether the cluster metadata log still holds the record of a topic's deletion.
    was_topic_deleted: Callable[[Uuid], bool] = lambda _: False
    being_copied: set[Uuid] = field(default_factory=set)
    counts: TieringCounts = field(default_factory=TieringCounts)

    async def in_thread(self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run a blocking call in the pool and return its result."""
        return await asyncio.get_running_loop().run_in_executor(self.pool, lambda: call(*args, **kwargs))

    async def back_off(self, failures_count: int) -> None:
        """Wait before a retry, with exponential backoff."""
        configuration = self.configuration
        first_ms, longest_ms = (
            configuration[REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MS],
            configuration[REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MAX_MS],
        )
        pause_ms = Backoff(first_ms, longest_ms).delay(failures_count - 1)
        jitter = configuration[REMOTE_LOG_MANAGER_TASK_RETRY_JITTER]
        await asyncio.sleep(pause_ms * self.rng.uniform(1 - jitter, 1 + jitter) / 1_000)


@dataclass(frozen=True, slots=True)
class Leadership:
    """This node's leadership of a partition in one epoch. Work that starts in that epoch ends with it."""

    partition: Partition
    leader_epoch: int

    @property
    def holds(self) -> bool:
        """Whether this node is still the leader in the same epoch, and the log is online."""
        partition = self.partition
        return partition.is_leader and partition.leader_epoch == self.leader_epoch and not partition.log.is_offline
