"""Samples the Produce and Fetch requests of the topics that clients are tracing.

The tracer wraps the two fast paths only while it has a session. A session ends when no client has polled it for `LEASE_S`. Steps are
measured with the performance counter, because `Clock` has only milliseconds; nothing that the broker decides depends on them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from time import perf_counter_ns
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.fetch.parked import ParkedFetch
from odradek.broker.produce.request import ProduceFrame
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.frame_path import CallbackPath, FramePath
from odradek.broker.tracing.fetch_trace import FetchTrace
from odradek.broker.tracing.points import TracePoints
from odradek.broker.tracing.produce_trace import ProduceTrace
from odradek.broker.tracing.session import Budget, Session
from odradek.broker.tracing.timeline import Arrival
from odradek.net.frame_connection import FrameConnection
from odradek.protocol import api_keys
from odradek.protocol.tracing import PRODUCE

log = logging.getLogger(__name__)

LEASE_S: Final = 10.0
TOPICS_MAX: Final = 8
# Sampled Produce requests that wait for a write or for followers. Beyond this, the oldest is no longer watched.
WAITING_MAX: Final = 64
# Produce requests between dispatch and append, such as those that wait for a transaction coordinator.
ARRIVALS_MAX: Final = 1_024
DECODINGS_PER_SECOND: Final = 100


@final
class Tracer:
    """The trace sessions of one broker."""

    def __init__(self, points: TracePoints, partitions: PartitionRegistry, clock: Clock) -> None:
        self._points = points
        self._partitions = partitions
        self._clock = clock
        self._sessions: dict[str, Session] = {}
        # A Produce request names a topic by its encoded name or by its id.
        self._by_key: dict[bytes, Session] = {}
        self._leases: dict[str, asyncio.TimerHandle] = {}
        self._attached_ns = 0
        self._arrivals: dict[int, Arrival] = {}
        self._waiting: dict[ProduceTrace, None] = {}
        self._decodings = Budget(DECODINGS_PER_SECOND)

    def poll(self, topic: str, topic_id: bytes, cursor: str, principal: str) -> tuple[list[str], str]:
        """Start or renew the session of `topic`. Returns the samples after `cursor`, and the next cursor.

        Raises:
            RequestRefused: POLICY_VIOLATION, too many topics are being traced.
        """
        session = self._sessions.get(topic)
        if session is None:
            if len(self._sessions) >= TOPICS_MAX:
                message = f"This broker is already tracing {TOPICS_MAX} topics. Stop another trace, and retry after {LEASE_S:.0f} seconds."
                raise RequestRefused(ErrorCode.POLICY_VIOLATION, message)
            if not self._sessions:
                self._attach()
            session = self._sessions[topic] = Session(topic, topic_id, perf_counter_ns())
            log.info("trace started", extra={"topic": topic, "principal": principal})
        else:
            self._leases[topic].cancel()
            # The topic may have been deleted and created again.
            session.topic_id = topic_id
        self._leases[topic] = self._points.loop.call_later(LEASE_S, self._expire, topic)
        self._index()
        return session.read(cursor)

    def _index(self) -> None:
        self._by_key = {key: one for one in self._sessions.values() for key in (one.topic.encode(), one.topic_id)}

    def _expire(self, topic: str) -> None:
        del self._sessions[topic], self._leases[topic]
        self._index()
        if not self._sessions:
            self._detach()
        log.info("trace ended", extra={"topic": topic})

    def _attach(self) -> None:
        self._attached_ns = perf_counter_ns()
        self._points.turn.is_timing_reads = True
        self._points.produce.append_hook = self._append
        self._points.wrap_paths(self._wrapped)
        # A long poll that is already waiting would deliver the next records untraced. Ending it makes its client fetch again.
        for request in self._points.waiting_requests():
            if isinstance(request, ParkedFetch):
                request.hurry()

    def _detach(self) -> None:
        self._points.turn.is_timing_reads = False
        self._points.produce.append_hook = None
        self._points.wrap_paths(None)
        self._arrivals.clear()
        for trace in list(self._waiting):
            trace.stop()

    def _wrapped(self, paths: Mapping[int, FramePath]) -> Mapping[int, FramePath]:
        return {
            **paths,
            api_keys.PRODUCE: CallbackPath(partial(self._on_produce, paths[api_keys.PRODUCE])),
            api_keys.FETCH: CallbackPath(partial(self._on_fetch, paths[api_keys.FETCH])),
        }

    def _arrival(self, connection: FrameConnection, size: int) -> Arrival:
        read_ns = connection.read_started_ns
        return Arrival(read_ns if read_ns >= self._attached_ns else 0, perf_counter_ns(), size)

    def _on_produce(self, path: FramePath, connection: FrameConnection, data: bytes, start: int, end: int) -> bool:
        if len(self._arrivals) >= ARRIVALS_MAX:
            self._arrivals.clear()
        # A connection has at most one request that is not appended yet.
        self._arrivals[connection.connection_id] = self._arrival(connection, end - start)
        return path.handle(connection, data, start, end)

    def _append(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        append = self._points.produce.append
        arrival = self._arrivals.pop(connection.connection_id, None)
        if arrival is not None:
            for part in frame.parts:
                session = self._by_key.get(part.topic)
                if session is not None and session.budgets[PRODUCE].take(arrival.dispatched_ns):
                    if len(self._waiting) >= WAITING_MAX:
                        next(iter(self._waiting)).stop()
                    ProduceTrace(session, frame, arrival, self._points.purgatory, self._clock, self._waiting).run(
                        append, connection, frame, data
                    )
                    return
        append(connection, frame, data)

    def _on_fetch(self, path: FramePath, connection: FrameConnection, data: bytes, start: int, end: int) -> bool:
        queued_before = len(connection.outgoing)
        arrival = self._arrival(connection, end - start)
        if not path.handle(connection, data, start, end):
            return False
        handled_ns = perf_counter_ns()
        # A follower's fetch notifies the watchers only if it advances the high watermark, that is, only for the slowest follower.
        for trace in list(self._waiting):
            trace.on_change()
        FetchTrace(data[start:end], arrival, handled_ns).follow(connection, queued_before, self._on_fetch_sent)
        return True

    def _on_fetch_sent(self, trace: FetchTrace, sent_ns: int) -> None:
        try:
            trace.report(list(self._sessions.values()), sent_ns, self._decodings, self._partitions, self._clock)
        except Exception as error:  # the fetch has succeeded, so a lost sample must not close the consumer's connection
            log.info("a fetch could not be sampled", exc_info=error)
