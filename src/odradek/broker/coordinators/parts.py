"""The node components that the group and transaction coordinators share.

Compiled by mypyc, because they are read for every transaction marker.
"""

from __future__ import annotations

import asyncio
import random
from concurrent.futures import Executor
from typing import TYPE_CHECKING, final

from odradek.base.clock import Clock
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.coordinators.peer_channel import PeerChannels
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.purgatory import Purgatory
from odradek.config.settings import Settings

if TYPE_CHECKING:
    from odradek.broker.background import Tasks


@final
class CoordinatorParts:
    """`settings` are the static settings, and `configuration` includes the dynamic ones.

    `tasks` owns the background tasks, and `channels` carries calls to other brokers.
    """

    __slots__ = (
        "appends",
        "channels",
        "clock",
        "configuration",
        "loop",
        "metadata",
        "partitions",
        "pool",
        "purgatory",
        "rng",
        "settings",
        "tasks",
    )

    def __init__(
        self,
        *,
        clock: Clock,
        rng: random.Random,
        settings: Settings,
        configuration: DynamicConfiguration,
        metadata: MetadataPublisher,
        partitions: PartitionRegistry,
        purgatory: Purgatory,
        pool: Executor,
        appends: AppendTurn,
        tasks: Tasks,
        loop: asyncio.AbstractEventLoop,
        channels: PeerChannels,
    ) -> None:
        self.clock = clock
        self.rng = rng
        self.settings = settings
        self.configuration = configuration
        self.metadata = metadata
        self.partitions = partitions
        self.purgatory = purgatory
        self.pool = pool
        self.appends = appends
        self.tasks = tasks
        self.loop = loop
        self.channels = channels
