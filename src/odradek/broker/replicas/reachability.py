"""Detects that no other broker can connect to this one, although its own connections work, as behind a firewall.

Such a broker keeps sending heartbeats, so the controller never fences it. Missing fetches prove nothing, because the followers may be at
fault. The broker therefore requests two peers to probe it and each other. A round fails only if both respond promptly, reach each other,
and do not reach this broker. Time is counted in rounds, so a suspension of the whole process does not count.

The request is a DescribeConfigs with one key for each broker to probe. Apache Kafka and earlier releases omit these unknown keys.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import math
from collections import deque
from collections.abc import Collection, Sequence
from typing import Final, final

from odradek.base.errors import ProtocolViolation
from odradek.broker.node import Node
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)

log = logging.getLogger("odradek.broker.reachability")

KEY_PREFIX: Final = "odradek.node.reaches."
WITNESSES_COUNT: Final = 2
INTERVAL_S: Final = 5.0
# Also the interval of the rounds after a failed probe.
PROBE_TIMEOUT_S: Final = 3.0
# A link or a broker that is slow enough to fail a probe also misses this timeout, and its round does not count.
REPORT_TIMEOUT_S: Final = PROBE_TIMEOUT_S + 1
# How long a peer is skipped after it has denied or ignored the request.
UNSUPPORTED_PAUSE_MS: Final = 600_000
# How long a broker is not reported as the controller after a failed probe.
AVOIDED_MS: Final = 10_000


def brokers_to_probe(node: Node, request: DescribeConfigsRequest) -> list[int]:
    """The registered brokers that the request names. Empty for any other DescribeConfigs request."""
    if len(request.resources) != 1:
        return []
    (resource,) = request.resources
    keys = resource.configuration_keys or ()
    if resource.resource_type != ResourceType.BROKER or resource.resource_name != str(node.node_id) or len(keys) > WITNESSES_COUNT:
        return []
    # A node that is only a controller has no connections to the brokers.
    if not any(key.startswith(KEY_PREFIX) for key in keys) or node.problems is None:
        return []
    return [broker_id for broker_id in node.image.cluster.brokers if _key(broker_id) in keys]


async def probe_brokers(node: Node, broker_ids: Sequence[int]) -> DescribeConfigsResponse:
    """Report whether this node reaches each of the brokers."""

    async def entry_of(broker_id: int) -> DescribeConfigsResourceResult:
        is_reached = await _reaches(node.brokers, broker_id)
        if not is_reached:
            node.failed_probes_ms[broker_id] = node.clock.monotonic_ms()
        return DescribeConfigsResourceResult(name=_key(broker_id), value=str(is_reached).lower(), read_only=True)

    entries = await asyncio.gather(*map(entry_of, broker_ids))
    result = DescribeConfigsResult(resource_type=ResourceType.BROKER, resource_name=str(node.node_id), configs=entries)
    return DescribeConfigsResponse(results=[result])


def choose_reachable(node: Node, broker_ids: Sequence[int]) -> int:
    """A random one of the brokers. Those that have just failed a probe are the last resort."""
    since_ms = node.clock.monotonic_ms() - AVOIDED_MS
    reachable = [broker_id for broker_id in broker_ids if node.failed_probes_ms.get(broker_id, since_ms) <= since_ms]
    return node.rng.choice(reachable or broker_ids)


async def _reaches(brokers: BrokerPeers, broker_id: int) -> bool:
    """A broker that rejects the TLS handshake or the credentials has been reached."""
    request = ApiVersionsRequest(client_software_name="odradek-node", client_software_version="1")
    try:
        await brokers.probe(broker_id, request, ApiVersionsResponse, PROBE_TIMEOUT_S)
    except (TimeoutError, ConnectionRefusedError):
        return False
    except OSError as error:
        return error.errno not in (errno.EHOSTUNREACH, errno.ENETUNREACH)
    except ProtocolViolation:
        return True
    return True


def _key(broker_id: int) -> str:
    return f"{KEY_PREFIX}{broker_id}"


@final
class Reachability:
    """`timeout_ms` is `odradek.unreachable.timeout.ms`."""

    def __init__(self, node: Node, brokers: BrokerPeers, timeout_ms: int) -> None:
        self._node = node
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
        node_id = self._node.node_id
        own = self._node.image.cluster.brokers.get(node_id)
        if own is None or not own.is_active:
            self._failed_rounds_count = 0
            return
        started_ms = self._node.clock.monotonic_ms()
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
        node = self._node
        now_ms = node.clock.monotonic_ms()
        hosts = self._brokers.hosts()
        peers = deque(
            broker_id
            for broker_id in sorted(hosts.keys() - {node.node_id})
            if node.image.cluster.brokers[broker_id].is_active and self._skipped_until_ms.get(broker_id, now_ms) <= now_ms
        )
        peers.rotate(node.node_id + self._inconclusive_rounds_count)
        if len(set(hosts.values())) <= WITNESSES_COUNT:
            return list(peers)
        by_host = {hosts[broker_id]: broker_id for broker_id in peers if hosts[broker_id] != hosts.get(node.node_id)}
        return list(by_host.values())

    async def _unreached_by(self, witness: int, broker_ids: Collection[int]) -> set[int] | None:
        """Those of the brokers that the witness does not reach, or None without a complete report."""
        keys = [_key(broker_id) for broker_id in sorted(broker_ids)]
        request = DescribeConfigsRequest([DescribeConfigsResource(ResourceType.BROKER, str(witness), keys)])
        try:
            response = await self._brokers.probe(witness, request, DescribeConfigsResponse, REPORT_TIMEOUT_S)
        except (OSError, ProtocolViolation):
            return None
        values = {entry.name: entry.value for result in response.results for entry in result.configs}
        if not values:
            self._skipped_until_ms[witness] = self._node.clock.monotonic_ms() + UNSUPPORTED_PAUSE_MS
        if values.keys() != set(keys):
            return None
        return {broker_id for broker_id in broker_ids if values[_key(broker_id)] == "false"}

    def _has_served_fetch(self, peers: Collection[int], since_ms: int) -> bool:
        """Whether one of the peers still replicates over an older connection. Idle partitions do not record their fetches."""
        return any(
            replica in peers and progress.fetched_at_ms >= since_ms
            for partition in self._node.partitions.leading_replicated()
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
            log.error("other brokers cannot connect to this broker", extra={"brokers": ",".join(map(str, witnesses))})
