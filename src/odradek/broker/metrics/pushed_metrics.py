"""Stores the metrics that clients push, and exposes them to Prometheus alongside the node's own (KIP-714).

`org.apache.kafka.producer.record.send.total` becomes `kafka_client_producer_record_send_total`, labelled with the client id, and is kept
until the client has missed three pushes. Names and labels are untrusted: they are sanitized for Prometheus, and every count and size is
limited.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, final

from odradek.base.identifiers import Uuid, uuid_to_text
from odradek.base.prometheus import COUNTER, GAUGE, Family, Metric, Value, escaped
from odradek.broker.metrics.client_subscriptions import Subscription
from odradek.broker.metrics.otlp import points_of

SHOWN_CLIENTS_MAX: Final = 1_000
SHOWN_NAMES_MAX: Final = 1_000
NUMBERS_PER_CLIENT_MAX: Final = 1_000
LABELS_MAX: Final = 16
LABEL_SIZE_MAX: Final = 200
KEPT_INTERVALS: Final = 3
KEPT_MS_MIN: Final = 60_000
_OWN_LABELS: Final = ("client_id", "client_instance_id")
_PREFIX: Final = re.compile(r"^org\.apache\.kafka\.")
_UNFIT: Final = re.compile(r"[^a-zA-Z0-9_]")

Labels = tuple[tuple[str, str], ...]


@final
@dataclass(slots=True)
class _Shown:
    client_id: str
    ends_at_ms: int
    numbers: dict[tuple[str, Labels], float]


@final
class PushedMetrics:
    """Times are monotonic."""

    def __init__(self) -> None:
        self._shown: dict[Uuid, _Shown] = {}
        self._kinds: dict[str, str] = {}

    def take(self, client: Uuid, client_id: str, subscription: Subscription, metrics: bytes, now_ms: int) -> None:
        """Store a client's push for `subscription`. `metrics` is an OpenTelemetry `MetricsData` message.

        Raises:
            ProtocolViolation: `metrics` is malformed.
        """
        points = list(points_of(metrics))
        self._forget(now_ms)
        shown = self._shown.get(client)
        if shown is None:
            if len(self._shown) >= SHOWN_CLIENTS_MAX:
                return
            shown = self._shown[client] = _Shown(client_id[:LABEL_SIZE_MAX], 0, {})
        shown.ends_at_ms = now_ms + max(KEPT_MS_MIN, KEPT_INTERVALS * subscription.interval_ms)
        for point in points:
            name = f"kafka_client_{_fit(_PREFIX.sub('', point.name))}"
            if name not in self._kinds and len(self._kinds) >= SHOWN_NAMES_MAX:
                continue
            key = (name, tuple((_fit(label), value[:LABEL_SIZE_MAX]) for label, value in point.labels[:LABELS_MAX]))
            if key in shown.numbers or len(shown.numbers) < NUMBERS_PER_CLIENT_MAX:
                self._kinds.setdefault(name, COUNTER if point.is_counter else GAUGE)
                shown.numbers[key] = point.value + (shown.numbers.get(key, 0.0) if point.is_delta else 0.0)

    def _forget(self, now_ms: int) -> None:
        """Drop the clients that have stopped pushing, and the metric names that no client uses any more."""
        gone = [client for client, shown in self._shown.items() if shown.ends_at_ms <= now_ms]
        for client in gone:
            del self._shown[client]
        if gone:
            names = {name for shown in self._shown.values() for name, _ in shown.numbers}
            self._kinds = {name: kind for name, kind in self._kinds.items() if name in names}

    def families(self, now_ms: int) -> Iterator[Family]:
        """Yield the metrics of all clients."""
        self._forget(now_ms)
        values_by_name: dict[str, list[tuple[dict[str, str], float]]] = {name: [] for name in self._kinds}
        for client, shown in self._shown.items():
            own = dict(zip(_OWN_LABELS, (escaped(shown.client_id), uuid_to_text(client)), strict=True))
            for (name, labels), value in shown.numbers.items():
                values_by_name[name].append(({label: escaped(text) for label, text in labels} | own, value))
        for name, values in values_by_name.items():
            # Prometheus treats a label with an empty value as absent.
            names = sorted({label for found, _ in values for label in found})
            metric = Metric(name, names, "Metrics pushed by clients (KIP-714).", self._kinds[name])
            yield metric, _lines(values, names)


def _lines(values: list[tuple[dict[str, str], float]], labels: list[str]) -> Iterator[Value]:
    for found, value in values:
        yield [found.get(label, "") for label in labels], value


def _fit(name: str) -> str:
    """Convert `name` to a valid Prometheus identifier."""
    fitting = _UNFIT.sub("_", name[:LABEL_SIZE_MAX])
    return f"_{fitting}" if not fitting or fitting[0].isdigit() else fitting
