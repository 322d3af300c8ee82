"""Writes the Prometheus text format, version 0.0.4: HELP and TYPE lines for each metric, then one line per sample.

It is hand-written because `prometheus_client` would block for seconds with 10,000 groups, while this writes in slices between requests. The
tests parse the output with that library.
"""

from __future__ import annotations

from asyncio import sleep
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, final

from odradek.base.quick_dataclass import dataclass

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
# About two milliseconds of work.
VALUES_PER_SLICE: Final = 500
GAUGE: Final = "gauge"
COUNTER: Final = "counter"
HISTOGRAM: Final = "histogram"


@final
@dataclass(frozen=True, slots=True)
class Metric:
    """A metric's name, label names, help text and type."""

    name: str
    labels: Sequence[str]
    help: str
    kind: str = GAUGE

    def heading(self) -> str:
        """Return the HELP and TYPE lines."""
        sentence = self.help.replace("\\", "\\\\").replace("\n", "\\n")
        return f"# HELP {self.name} {sentence}\n# TYPE {self.name} {self.kind}\n"

    def lines(self, values: Iterable[Value]) -> Iterator[str]:
        """Yield one line per sample. Label values must already be `escaped`."""
        if self.kind == HISTOGRAM:
            yield from self._histogram_lines(values)
            return
        template = self.name + "{" + ",".join(f'{label}="%s"' for label in self.labels) + "} %s\n" if self.labels else self.name + " %s\n"
        for label_values, value in values:
            yield template % (*label_values, value)

    def _histogram_lines(self, values: Iterable[Value]) -> Iterator[str]:
        for label_values, value in values:
            if label_values[-1] in ("sum", "count"):
                yield from Metric(f"{self.name}_{label_values[-1]}", self.labels, "").lines([(label_values[:-1], value)])
            else:
                yield from Metric(f"{self.name}_bucket", (*self.labels, "le"), "").lines([(label_values, value)])


# A sample: its `escaped` label values and its value.
Value = tuple[Sequence[str], float]
Family = tuple[Metric, Iterable[Value]]


def at_hand(families: Callable[[], Iterable[Family]]) -> Callable[[], AsyncIterator[Family]]:
    """Adapt a synchronous metrics source to an asynchronous one."""

    async def source() -> AsyncIterator[Family]:
        for family in families():
            yield family

    return source


async def exposition(sources: Iterable[Callable[[], AsyncIterator[Family]]], *, has_partitions: bool = True) -> AsyncIterator[bytes]:
    """Yield the text of all sources in chunks, releasing the event loop after each. A metric's lines are contiguous.

    Without `has_partitions`, the metrics whose only labels are a topic and a partition are omitted.
    """
    for families in sources:
        async for metric, values in families():
            if not has_partitions and tuple(metric.labels) == ("topic", "partition"):
                continue
            yield metric.heading().encode()
            lines = metric.lines(values)
            while piece := "".join(islice(lines, VALUES_PER_SLICE)):
                yield piece.encode()
                await sleep(0)


def escaped(label_value: str) -> str:
    """Escape a label value for use inside quotes."""
    return label_value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
