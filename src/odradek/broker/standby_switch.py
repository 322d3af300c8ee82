"""Loads a node's standby code on first use: when its settings name a primary, its metadata has such state, or a request needs it."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from odradek.broker.background import Background
from odradek.broker.foundation import Foundation
from odradek.broker.node import Node
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.requests.purgatory import Purgatory
from odradek.config.broker.own_settings import STANDBY_OF
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_presence import has_standby_state
from odradek.net.network import Network
from odradek.net.readiness import Readiness

if TYPE_CHECKING:
    from odradek.broker.standby.service import StandbyService


async def wait_for_standbys(node: Node) -> None:
    """Call this before the node's first write to an outside system, which a promoted standby may now be writing to."""
    if node.standby is not None:
        await node.standby.wait_for_standbys()


@final
class StandbySwitch:
    """A subscriber of the metadata on every node. `network` has no TLS or SASL of its own."""

    __slots__ = ("_brokers", "_foundation", "_network", "_purgatory", "_readiness", "_tasks")

    def __init__(
        self, foundation: Foundation, brokers: BrokerPeers, network: Network, readiness: Readiness, purgatory: Purgatory, tasks: Background
    ) -> None:
        self._foundation = foundation
        self._brokers = brokers
        self._network = network
        self._readiness = readiness
        self._purgatory = purgatory
        self._tasks = tasks
        foundation.node.open_standby = self._open

    def configure(self) -> None:
        """Apply `odradek.standby.of` before the controller starts. Raises SettingError if the settings for the primary are unusable."""
        if self._foundation.node.settings[STANDBY_OF]:
            self._open().configure()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._foundation.node.standby is not None or has_standby_state(image):
            self._open().on_metadata_update(image)

    def close(self) -> None:
        if self._foundation.node.standby is not None:
            self._foundation.node.standby.close()

    def _open(self) -> StandbyService:
        foundation, node = self._foundation, self._foundation.node
        if node.standby is None:
            from odradek.broker.standby.parts import StandbyParts
            from odradek.broker.standby.service import StandbyService

            parts = StandbyParts(
                node_id=node.node_id,
                cluster_id=node.cluster_id,
                configuration=node.configuration,
                clock=node.clock,
                rng=node.rng,
                metadata=node.metadata,
                partitions=node.partitions,
                purgatory=self._purgatory,
                logs=node.logs,
                pool=node.pool,
                producer_ids=node.producer_ids,
                controller=foundation.controller,
                link=foundation.link,
                brokers=self._brokers,
                network=self._network,
                readiness=self._readiness,
                tasks=self._tasks,
                tiered=lambda: node.tiered,
            )
            node.standby = StandbyService(parts)
        return node.standby
