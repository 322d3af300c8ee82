"""Detects that no other broker can connect to this one, although its own connections work, as behind a firewall.

Such a broker keeps sending heartbeats, so the controller never fences it. Missing fetches prove nothing, because the followers may be at
fault. The broker therefore requests two peers to probe it and each other. A round fails only if both respond promptly, reach each other,
and do not reach this broker. Time is counted in rounds, so a suspension of the whole process does not count.

The request is a DescribeConfigs with one key for each broker to probe. Apache Kafka and earlier releases omit these unknown keys.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Collection, Sequence
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResponse,
)

log = logging.getLogger(__name__)

KEY_PREFIX: Final = "odradek.node.reaches."
WITNESSES_COUNT: Final = 2
INTERVAL_S: Final = 5.0
# Also the interval of the rounds after a failed probe.
PROBE_TIMEOUT_S: Final = 3.0
# A link or a broker that is slow enough to fail a probe also misses this timeout, and its round does not count.
REPORT_TIMEOUT_S: Final = PROBE_TIMEOUT_S + 1
# How long a peer is skipped after it has denied or ignored the request.
UNSUPPORTED_PAUSE_MS: Final = 600_000


def probe_key(broker_id: int) -> str:
    return f"{KEY_PREFIX}{broker_id}"


@final
class Reachability:
    """`timeout_ms` is `odradek.unreachable.timeout.ms`."""

    def __init__(
        self,
        *,
        node_id: int,
        metadata: MetadataPublisher,
        partitions: PartitionRegistry,
        clock: Clock,
        brokers: BrokerPeers,
        timeout_ms: int,
    ) -> None:
        self._node_id = node_id
        self._metadata = metadata
        self._partitions = partitions
        self._clock = clock
        self._brokers = brokers
        self._failed_rounds_min = math.ceil(timeout_ms / 1000 / PROBE_TIMEOUT_S) + 1
        self._failed_rounds_count = 0
        self._inconclusive_rounds_count = 0
        self._skipped_until_ms: dict[int, int] = {}
        self.is_unreachable = False
        # Whether withdrawn replicas should wait. This is also true before the first round, because the fault can outlast a restart.
        self.is_in_doubt = timeout_ms > 0

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            await asyncio.gather(self._round(), asyncio.sleep(PROBE_TIMEOUT_S))
            if not self.is_in_doubt:
                await asyncio.sleep(INTERVAL_S - PROBE_TIMEOUT_S)

    async def _round(self) -> None:
        node_id = self._node_id
        own = self._metadata.image.cluster.brokers.get(node_id)
        if own is None or not own.is_active:
            self._failed_rounds_count = 0
            return
        started_ms = self._clock.monotonic_ms()
        peers = self._peers()
        witnesses = peers[:WITNESSES_COUNT]
        if not witnesses or (len(witnesses) < WITNESSES_COUNT and not self.is_unreachable):
            self._note_reached()
            return
        outcomes = await asyncio.gather(*(self._unreached_by(witness, {node_id, *witnesses} - {witness}) for witness in witnesses))
        reports = [unreached for unreached in outcomes if unreached is not None]
        if any(node_id not in unreached for unreached in reports) or self._has_served_fetch(peers, started_ms):
            self._note_reached()
        elif reports == [{node_id}] * WITNESSES_COUNT:
            self._note_failed(witnesses)
        else:
            self._inconclusive_rounds_count += 1
            self.is_in_doubt = self.is_unreachable or bool(reports)

    def _peers(self) -> list[int]:
        """The possible witnesses, one for each other host if there are enough hosts. The order rotates after an inconclusive round."""
        now_ms = self._clock.monotonic_ms()
        hosts = self._brokers.hosts()
        peers = deque(
            broker_id
            for broker_id in sorted(hosts.keys() - {self._node_id})
            if self._metadata.image.cluster.brokers[broker_id].is_active and self._skipped_until_ms.get(broker_id, now_ms) <= now_ms
        )
        peers.rotate(self._node_id + self._inconclusive_rounds_count)
        if len(set(hosts.values())) <= WITNESSES_COUNT:
            return list(peers)
        by_host = {hosts[broker_id]: broker_id for broker_id in peers if hosts[broker_id] != hosts.get(self._node_id)}
        return list(by_host.values())

    async def _unreached_by(self, witness: int, broker_ids: Collection[int]) -> set[int] | None:
        """Those of the brokers that the witness does not reach, or None without a complete report."""
        keys = [probe_key(broker_id) for broker_id in sorted(broker_ids)]
        request = DescribeConfigsRequest([DescribeConfigsResource(ResourceType.BROKER, str(witness), keys)])
        try:
            response = await self._brokers.probe(witness, request, DescribeConfigsResponse, REPORT_TIMEOUT_S)
        except OSError, ProtocolViolation:
            return None
        values = {entry.name: entry.value for result in response.results for entry in result.configs}
        if not values:
            self._skipped_until_ms[witness] = self._clock.monotonic_ms() + UNSUPPORTED_PAUSE_MS
        if values.keys() != set(keys):
            return None
        return {broker_id for broker_id in broker_ids if values[probe_key(broker_id)] == "false"}

    def _has_served_fetch(self, peers: Collection[int], since_ms: int) -> bool:
        """Whether one of the peers still replicates over an older connection. Idle partitions do not record their fetches."""
        return any(
            replica in peers and progress.fetched_at_ms >= since_ms
            for partition in self._partitions.leading_replicated()
            if partition.followers is not None
            for replica, progress in partition.followers.in_sync.readable_from(partition.high_watermark)
        )

    def _note_reached(self) -> None:
        if self.is_unreachable:
            log.info("this broker no longer counts as unreachable")
        self._failed_rounds_count = 0
        self.is_unreachable = False
        self.is_in_doubt = False

    def _note_failed(self, witnesses: Sequence[int]) -> None:
        self._failed_rounds_count += 1
        self.is_in_doubt = True
        if self._failed_rounds_count >= self._failed_rounds_min and not self.is_unreachable:
            self.is_unreachable = True
            log.error(
                "other brokers cannot connect to this broker",
                extra={
                    "brokers": ",".join(map(str, witnesses)),
                    "help": "check its firewall and advertised.listeners; it hands its partitions over until they can connect",
                },
            )
