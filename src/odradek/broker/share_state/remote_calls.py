"""Sends share state RPCs to other brokers (`PersisterStateManager.java`).

One request per broker, RPC and group is in flight. Calls that arrive meanwhile are sent together in the next request, so the number of
connections does not grow with the number of partitions.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.requests.later import Later
from odradek.broker.share_state.rpcs import PartitionData, PartitionResult, StateRpc
from odradek.coordinator.share.state import ShareKey

# Longer than the default `share.coordinator.write.timeout.ms`, after which a live coordinator responds.
RESPONSE_TIMEOUT_S: Final = 7.0

_Call = tuple[ShareKey, PartitionData, Later[PartitionResult]]
_Lane = tuple[int, StateRpc, str]


@final
class RemoteCalls:
    """`spawn(work)` runs `work` in the background."""

    def __init__(self, brokers: BrokerPeers, spawn: Callable[[Coroutine[None, None, None]], None]) -> None:
        self._brokers = brokers
        self._spawn = spawn
        # The unanswered calls of each lane, including those in flight.
        self._calls: dict[_Lane, list[_Call]] = {}

    def call(self, broker_id: int, rpc: StateRpc, key: ShareKey, data: PartitionData) -> Later[PartitionResult]:
        """Send the call once. If the broker cannot be reached, the result has NETWORK_EXCEPTION."""
        lane = (broker_id, rpc, key.group_id)
        later: Later[PartitionResult] = Later()
        if lane not in self._calls:
            self._calls[lane] = []
            self._spawn(self._send_all(lane))
        self._calls[lane].append((key, data, later))
        return later

    def close(self) -> None:
        """Fail all unanswered calls."""
        for lane in list(self._calls):
            self._fail_all(lane)

    async def _send_all(self, lane: _Lane) -> None:
        calls = self._calls[lane]
        try:
            while calls:
                # A response has one result per partition, so a second call for a partition waits for the next request.
                sent: dict[ShareKey, _Call] = {}
                for call in calls:
                    sent.setdefault(call[0], call)
                results = await self._send(lane, sent)
                if not results:
                    # The broker may be gone. The queued calls fail too, so that their retries go to the current coordinator.
                    failed = calls.copy()
                    calls.clear()
                    for key, _, later in failed:
                        later.give(lane[1].failure(key, ErrorCode.NETWORK_EXCEPTION))
                    continue
                calls[:] = [call for call in calls if sent.get(call[0]) is not call]
                for key, _, later in sent.values():
                    later.give(results.get(key) or lane[1].failure(key, ErrorCode.NETWORK_EXCEPTION))
        finally:
            self._fail_all(lane)

    async def _send(self, lane: _Lane, calls: dict[ShareKey, _Call]) -> dict[ShareKey, PartitionResult]:
        broker_id, rpc, group_id = lane
        request = rpc.request(group_id, [(key, data) for key, data, _ in calls.values()])
        try:
            response = await self._brokers.request(broker_id, rpc.request_type, lambda _: request, rpc.response_type, RESPONSE_TIMEOUT_S)
        except (OSError, ProtocolViolation):
            return {}
        return {ShareKey(group_id, topic.topic_id, result.partition): result for topic in response.results for result in topic.partitions}

    def _fail_all(self, lane: _Lane) -> None:
        for key, _, later in self._calls.pop(lane, ()):
            later.give(lane[1].failure(key, ErrorCode.COORDINATOR_NOT_AVAILABLE))
