"""Client telemetry: each client's software name and version, and the metrics that it pushes (KIP-714).

Without `--metrics-port`, no metrics are requested and any that arrive are dropped. Few clients push metrics, so that code is imported on
the first subscription request.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, ProtocolViolation
from odradek.base.identifiers import Uuid
from odradek.records.compression import Codec, decompress

if TYPE_CHECKING:
    from odradek.base.prometheus import Family
    from odradek.broker.metrics.client_subscriptions import ClientSubscriptions, Push
    from odradek.broker.metrics.pushed_metrics import PushedMetrics

SOFTWARE_MAX: Final = 16_384


@final
class ClientTelemetry:
    """`is_receiving` is set once the metrics endpoint is open. Times are monotonic."""

    def __init__(self) -> None:
        self.is_receiving = False
        self._software: OrderedDict[int, tuple[str, str]] = OrderedDict()

    @cached_property
    def subscriptions(self) -> ClientSubscriptions:
        """Which metrics clients should push."""
        from odradek.broker.metrics.client_subscriptions import ClientSubscriptions

        return ClientSubscriptions()

    @cached_property
    def _pushed(self) -> PushedMetrics:
        from odradek.broker.metrics.pushed_metrics import PushedMetrics

        return PushedMetrics()

    def remember_software(self, connection_id: int, name: str, version: str) -> None:
        """Store the software name and version from a client's ApiVersions request."""
        if self.is_receiving:
            self._software[connection_id] = (name, version)
            if len(self._software) > SOFTWARE_MAX:
                self._software.popitem(last=False)

    def software_of(self, connection_id: int) -> tuple[str, str]:
        """Return the software name and version, which are empty if unknown."""
        return self._software.get(connection_id, ("", ""))

    def push(
        self, client: Uuid, push: Push, attributes: Mapping[str, str], connection_id: int, metrics: bytes, now_ms: int, *, size_max: int
    ) -> ErrorCode:
        """Accept a client's pushed metrics, or return an error."""
        subscription = self.subscriptions.push(client, push, attributes, connection_id, now_ms, size_max=size_max)
        if isinstance(subscription, ErrorCode):
            return subscription
        if metrics and self.is_receiving:
            try:
                plain = decompress(Codec(push.codec), metrics, size_max)
                self._pushed.take(client, attributes.get("client_id", ""), subscription, plain, now_ms)
            except CorruptRecords, ProtocolViolation:
                self.subscriptions.failed(client, ErrorCode.INVALID_RECORD)
                return ErrorCode.INVALID_RECORD
        return ErrorCode.NONE

    def families(self, now_ms: int) -> Iterator[Family]:
        """Return the metrics of all clients."""
        return self._pushed.families(now_ms)
