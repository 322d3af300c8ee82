"""The watermark of each step in one compute task: the lowest of all that send it changes.

Readers and compute tasks report their watermarks in the repartition topic, after the changes that precede them. A report has the number
of the producing step, the sender's partition, the time in milliseconds, and the number of partitions that run that step.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, final

from odradek.sql.engines.views.encoding import pack, unpack
from odradek.sql.engines.views.event_time.lateness import NO_TIME
from odradek.sql.engines.views.event_time.steps import timed_steps
from odradek.sql.engines.views.exchange import Exchange, View
from odradek.sql.engines.views.plan import ReadStep, Step
from odradek.sql.engines.views.state import Section

# Reports are addressed to this input of the last step.
TIME_INPUT: Final = -3


@final
class Progress:
    def __init__(self, view: View, partition: int, exchange: Exchange, section: Section) -> None:
        self.steps = timed_steps(view.plan.steps)
        self._view, self._partition, self._exchange, self._section = view, partition, exchange, section
        # By step number: the watermark of each partition, and the number of partitions if that is not the plan's.
        self._times_ms: defaultdict[int, dict[int, int]] = defaultdict(dict)
        self._counts: dict[int, int] = {}
        if self.steps and (stored := section.synced().get(section.prefix)) is not None:
            times_ms, self._counts = unpack(stored)
            self._times_ms.update(times_ms)
        inputs = [rows for step in self.steps for rows in step.inputs if not rows.is_local]
        self._repartitioned = {flow.producer for rows in inputs for flow in rows.flows}
        self._unsent: dict[int, int] = {}
        self._has_changed = False

    def receive(self, reports: Iterable[Sequence[int]]) -> None:
        for number, partition, time_ms, partition_count in reports:
            times_ms = self._times_ms[number]
            times_ms[partition] = max(time_ms, times_ms.get(partition, NO_TIME))
            if partition == 0:
                self._counts[number] = partition_count
            self._has_changed = True

    def input_ms(self, step: Step) -> int:
        """The watermark of the changes that the task has received for a step."""
        flows = ((flow.producer, rows.is_local) for rows in step.inputs for flow in rows.flows)
        return min(self._output_ms(producer, is_local=is_local) for producer, is_local in flows if producer in self.steps)

    def _output_ms(self, step: Step, *, is_local: bool) -> int:
        count = self._counts.get(step.number, step.source.partition_count) if isinstance(step, ReadStep) else self._view.partitions
        times_ms = self._times_ms[step.number]
        return min(times_ms.get(partition, NO_TIME) for partition in ([self._partition] if is_local else range(count)))

    def note_output(self, step: Step, time_ms: int) -> None:
        """The step has emitted the effects of all input before this watermark."""
        if time_ms > self._times_ms[step.number].get(self._partition, NO_TIME):
            self._times_ms[step.number][self._partition], self._has_changed = time_ms, True
            if step in self._repartitioned:
                self._unsent[step.number] = time_ms

    def flush(self) -> None:
        if self._unsent:
            reports = [(number, self._partition, time_ms, self._view.partitions) for number, time_ms in self._unsent.items()]
            self._exchange.broadcast(self._view.plan.steps[-1], TIME_INPUT, reports)
            self._unsent = {}
        if self._has_changed:
            self._section.writes[self._section.prefix], self._has_changed = pack((dict(self._times_ms), self._counts)), False
