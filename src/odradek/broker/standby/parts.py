"""The parts of a node that its standby code uses."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, ProtocolViolation, RequestRefused, SettingError
from odradek.broker.background import Background
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.producer_ids import ProducerIdSource
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.purgatory import Purgatory
from odradek.broker.standby.link_keys import LinkKeys
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.broker.table import SASL_JAAS_CONFIG
from odradek.config.settings import Settings
from odradek.config.topic.followed_defaults import followed_defaults
from odradek.metadata.image import MetadataImage
from odradek.net.network import Network
from odradek.net.readiness import Readiness
from odradek.protocol.messages.describe_configs import DescribeConfigsResponse
from odradek.protocol.standby import Json, query_request, query_result
from odradek.security.jaas import parse_login_module
from odradek.standby.progress import BrokerSettings
from odradek.storage.directories.log_directories import LogDirectories

if TYPE_CHECKING:
    from odradek.broker.tiering.tiered_storage import TieredStorage

# What a request to another node or cluster can raise.
CALL_ERRORS: Final = (OSError, ProtocolViolation, RequestRefused, SettingError)
BROKER_TIMEOUT_S: Final = 2.0
METADATA_WAIT_MS_MAX: Final = 5_000
METADATA_POLL_S: Final = 0.005


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyParts:
    """`controller` is this node's, and `link` reaches the active one."""

    node_id: int
    cluster_id: str
    configuration: DynamicConfiguration
    clock: Clock
    rng: random.Random
    metadata: MetadataPublisher
    partitions: PartitionRegistry
    purgatory: Purgatory
    logs: LogDirectories
    pool: Executor
    producer_ids: ProducerIdSource
    controller: ControllerDriver
    link: ControllerDoor
    brokers: BrokerPeers
    network: Network
    readiness: Readiness
    tasks: Background
    # Returns None on a node without tiered storage.
    tiered: Callable[[], TieredStorage | None]

    @property
    def image(self) -> MetadataImage:
        return self.metadata.image

    @property
    def link_keys(self) -> LinkKeys:
        return LinkKeys(self.logs.filesystem, metadata_log_directory(self.configuration.static))

    async def query_broker(self, broker_id: int, query: Json) -> Json:
        """Query a broker of this cluster. Raises one of `CALL_ERRORS`."""
        return query_result(await self.brokers.probe(broker_id, query_request(query), DescribeConfigsResponse, BROKER_TIMEOUT_S))

    async def wait_for_metadata(self, offset: int) -> None:
        """Return once this node has applied the metadata record at `offset`. Raises RequestRefused if that takes too long."""
        deadline_ms = self.clock.monotonic_ms() + METADATA_WAIT_MS_MAX
        while self.image.offset < offset:
            if self.clock.monotonic_ms() > deadline_ms:
                raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, f"The metadata of broker {self.node_id} is out of date.")
            await asyncio.sleep(METADATA_POLL_S)


def broker_settings(static: Settings) -> BrokerSettings:
    """What the standby's controller has to know about a node's static settings."""
    node_users = set()
    for name, text in static.given.items():
        if name.endswith(SASL_JAAS_CONFIG.name):
            # A listener that uses a malformed entry has already failed the start.
            with suppress(Misuse):
                node_users.add(parse_login_module(text).options.get("username", ""))
    return BrokerSettings(followed_defaults(static), sorted(node_users - {""}))


def reason_of(error: BaseException) -> str:
    """An error of `CALL_ERRORS` as part of a message."""
    if isinstance(error, RequestRefused):
        return (error.message or error.code.name).rstrip(".")
    return str(error) or ("it does not respond" if isinstance(error, TimeoutError) else type(error).__name__)
