"""Produce with client quotas. Unlike `access.metered_path`, it sets the throttle time before the response is encoded.

The response is queued before the records are written. Waits for the disk or for replicas identify it by its bytes object, so it must not be
changed afterwards.

mypyc compiles this module.
"""

from __future__ import annotations

import time
from typing import final

from mypy_extensions import i64

from odradek.broker.access.client_quotas import ClientQuotas
from odradek.broker.access.metered_path import NS_PER_PERCENT_SECOND, Silence
from odradek.broker.produce.guarded_path import GuardedProducePath
from odradek.broker.produce.path import ProducePath
from odradek.broker.produce.request import read_frame
from odradek.broker.requests.frame_path import FramePath
from odradek.net.frame_connection import FrameConnection
from odradek.security.quota_keys import PRODUCER_BYTE_RATE, REQUEST_PERCENTAGE


@final
class MeteredProducePath(FramePath):
    """Wraps `path` with quota accounting."""

    __slots__ = ("_path", "_quotas", "_silence")

    def __init__(self, path: ProducePath | GuardedProducePath, quotas: ClientQuotas, silence: Silence) -> None:
        self._path = path
        self._quotas = quotas
        self._silence = silence

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Append the records, and throttle the producer if it has exceeded a quota."""
        began_ns = time.perf_counter_ns()
        frame = read_frame(data, start, end)
        if self._quotas.is_exempt(connection.connection_id, connection.identity):
            self._path.take(connection, frame, data)
            return True
        identity, client_id = connection.identity, frame.client_id(data)
        wait_ms = max(
            self._quotas.record(PRODUCER_BYTE_RATE, identity, client_id, float(end - start)),
            # Covers earlier requests only: this request's time is not known until its response is built.
            self._quotas.record(REQUEST_PERCENTAGE, identity, client_id, connection.worker_ns / NS_PER_PERCENT_SECOND),
        )
        connection.worker_ns = 0
        frame.throttle_ms = wait_ms
        self._path.take(connection, frame, data)
        self._quotas.record(REQUEST_PERCENTAGE, identity, client_id, (time.perf_counter_ns() - began_ns) / NS_PER_PERCENT_SECOND)
        if wait_ms > 0:
            self._silence.keep(connection, wait_ms)
        return True
