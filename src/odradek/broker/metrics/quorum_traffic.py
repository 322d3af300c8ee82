"""The traffic of this node's KRaft replica, under the names of Strimzi's KRaft dashboard."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple, final

from odradek.base.clock import Clock
from odradek.base.prometheus import COUNTER, Family, Metric

if TYPE_CHECKING:
    from odradek.broker.quorum.raft_driver import RaftDriver

APPEND_RATE: Final = Metric("kafka_server_raftmetrics_append_records_rate", (), "Metadata records per second appended as the leader.")
FETCH_RATE: Final = Metric("kafka_server_raftmetrics_fetch_records_rate", (), "Metadata records per second fetched from the leader.")
COMMIT_LATENCY: Final = Metric("kafka_server_raftmetrics_commit_latency_avg", (), "Average time of recent commits, in milliseconds.")
REQUESTS: Final = Metric("kafka_server_raftchannelmetrics_request_total", (), "Requests sent to the quorum.", COUNTER)
RESPONSES: Final = Metric("kafka_server_raftchannelmetrics_response_total", (), "Responses received from the quorum.", COUNTER)
SENT: Final = Metric("kafka_server_raftchannelmetrics_outgoing_byte_total", (), "Bytes of requests sent to the quorum.", COUNTER)
RECEIVED: Final = Metric("kafka_server_raftchannelmetrics_incoming_byte_total", (), "Bytes of responses from the quorum.", COUNTER)

# As in Kafka, rates and averages cover one to two windows. They cover more if scrapes are rarer than this.
WINDOW_MS: Final = 30_000


class _Totals(NamedTuple):
    at_ms: int
    appended: int
    fetched: int
    commits: int
    commit_ms: int


@final
class QuorumTraffic:
    def __init__(self, raft: RaftDriver, clock: Clock) -> None:
        self._raft = raft
        self._clock = clock
        self._window_starts = deque([self._totals()], maxlen=2)

    def _totals(self) -> _Totals:
        raft = self._raft
        return _Totals(self._clock.monotonic_ms(), raft.appended_count, raft.fetched_count, raft.commits_count, raft.commit_ms_total)

    def families(self) -> Iterator[Family]:
        now = self._totals()
        if now.at_ms - self._window_starts[-1].at_ms >= WINDOW_MS:
            self._window_starts.append(now)
        start, client = self._window_starts[0], self._raft.client
        seconds = max(now.at_ms - start.at_ms, 1) / 1000
        for metric, value in (
            (APPEND_RATE, (now.appended - start.appended) / seconds),
            (FETCH_RATE, (now.fetched - start.fetched) / seconds),
            (COMMIT_LATENCY, (now.commit_ms - start.commit_ms) / max(now.commits - start.commits, 1)),
            (REQUESTS, client.requests_count),
            (RESPONSES, client.responses_count),
            (SENT, client.sent_bytes),
            (RECEIVED, client.received_bytes),
        ):
            yield metric, [((), value)]
