"""Client metrics under the names of Kafka's Java clients, encoded as OpenTelemetry `MetricsData` (KIP-714).

Only metrics with the same meaning as Kafka's are reported. The encoder is handwritten because it needs only nine Protobuf message types.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.client.metrics.core.statistics import Statistics
from odradek.wire.varint import write_unsigned_varint

_PRODUCER: Final = "org.apache.kafka.producer."
_FETCHES: Final = "org.apache.kafka.consumer.fetch.manager."
_DELTA: Final = 1
_CUMULATIVE: Final = 2
_FIXED64: Final = 1
_BYTES: Final = 2

Labels = tuple[tuple[str, str], ...]


@final
@dataclass(frozen=True, slots=True)
class ClientMetric:
    """One metric value: a monotonic counter or a gauge."""

    name: str
    value: float
    is_counter: bool = False
    labels: Labels = ()


def metrics_of_producer(now: Statistics) -> list[ClientMetric]:
    """Return a producer's metrics."""
    return [
        ClientMetric(f"{_PRODUCER}record.send.total", now.records, is_counter=True),
        ClientMetric(f"{_PRODUCER}record.error.total", now.errors, is_counter=True),
        ClientMetric(f"{_PRODUCER}request.latency.avg", now.latency_mean_ms),
        ClientMetric(f"{_PRODUCER}request.latency.max", now.latency_max_ms),
    ]


def metrics_of_consumer(now: Statistics) -> list[ClientMetric]:
    """Return a consumer's metrics, including the lag of each partition."""
    metrics = [
        ClientMetric(f"{_FETCHES}records.consumed.total", now.records, is_counter=True),
        ClientMetric(f"{_FETCHES}bytes.consumed.total", now.bytes, is_counter=True),
        ClientMetric(f"{_FETCHES}fetch.total", now.requests, is_counter=True),
        ClientMetric(f"{_FETCHES}fetch.latency.avg", now.latency_mean_ms),
        ClientMetric(f"{_FETCHES}fetch.latency.max", now.latency_max_ms),
    ]
    if now.lag:
        metrics.append(ClientMetric(f"{_FETCHES}records.lag.max", max(now.lag.values())))
    for partition, lag in now.lag.items():
        metrics.append(
            ClientMetric(f"{_FETCHES}records.lag", lag, labels=(("partition", str(partition.partition)), ("topic", partition.topic)))
        )
    return metrics


def since(before: Iterable[ClientMetric], now: Iterable[ClientMetric]) -> list[ClientMetric]:
    """Return `now` with each counter replaced by its increase since `before`."""
    counted = {one.name: one.value for one in before if one.is_counter}
    return [ClientMetric(one.name, one.value - counted.get(one.name, 0), is_counter=True) if one.is_counter else one for one in now]


def encoded(metrics: Sequence[ClientMetric], time_ns: int, *, is_delta: bool, client: Labels = ()) -> bytes:
    """Encode `metrics` as `MetricsData`. `is_delta` marks counters as deltas since the last push. `client` has the resource labels."""
    written = b"".join(_field(2, _metric(one, time_ns, _DELTA if is_delta else _CUMULATIVE)) for one in metrics)
    # One resource with one scope.
    resource = _field(1, _labels(1, client)) if client else b""
    return _field(1, resource + _field(2, written)) if metrics else b""


def _metric(metric: ClientMetric, time_ns: int, temporality: int) -> bytes:
    point = _fixed(3, struct.pack("<Q", time_ns)) + _fixed(4, struct.pack("<d", metric.value)) + _labels(7, metric.labels)
    name = _field(1, metric.name.encode())
    if not metric.is_counter:
        return name + _field(5, _field(1, point))
    # A sum also has its temporality and its monotonic flag.
    return name + _field(7, _field(1, point) + bytes((2 << 3, temporality, 3 << 3, 1)))


def _labels(number: int, labels: Labels) -> bytes:
    return b"".join(_field(number, _field(1, name.encode()) + _field(2, _field(1, value.encode()))) for name, value in labels)


def _field(number: int, content: bytes) -> bytes:
    out = bytearray((number << 3 | _BYTES,))
    write_unsigned_varint(out, len(content))
    return bytes(out) + content


def _fixed(number: int, content: bytes) -> bytes:
    return bytes((number << 3 | _FIXED64,)) + content
