"""The steps that only a plan with watermarks has. Like those of `plan`, they are part of the stored format."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from odradek.base.units import span_words
from odradek.sql.engines.views.plan import Closing, JoinStep, ReadStep, ResultStep, Step, with_producers
from odradek.sql.engines.views.relations import Call, Retention, SortKey, Variable


@dataclass(eq=False)
class FinalStep(ResultStep):
    """Publishes each row once `time` is closed. That is the last column of its input, and is not published."""

    time: Variable
    retention: Retention | None

    def parameters(self) -> Iterable[object]:
        return self.is_unique, "final", self.retention and self.retention.span_ms

    def describe(self) -> str:
        return f"{super().describe()}, final rows"

    def state(self) -> str:
        growth = "bounded by the retention" if self.retention else "grows without limit, with each new row"
        return f"each open row {self.closings[0]}, and the rows of the result; {growth}"

    def advice(self) -> str:
        return "" if self.retention else "add WITH (RETENTION = '7 DAYS')"


@dataclass(eq=False)
class RetentionStep(Step):
    """Retracts the rows whose `time` has been closed for longer than the retention."""

    kind = "RETENTION"
    retention: Retention

    @property
    def time(self) -> Variable:
        return self.retention.time

    @property
    def is_bounded(self) -> bool:
        return True

    def parameters(self) -> Iterable[object]:
        return [self.retention.span_ms]

    def describe(self) -> str:
        return f"{span_words(self.retention.span_ms)} by {self.time.name}"

    def state(self) -> str:
        return "one entry per distinct row; bounded by the retention"


class IntervalJoinStep(JoinStep):
    """An inner join of two append-only inputs, both of which have a closing."""

    def parameters(self) -> Iterable[object]:
        return *super().parameters(), "blocks"

    def state(self) -> str:
        return f"the rows of each input; {self._bounds()}"


@dataclass(eq=False)
class SessionStep(Step):
    """Groups an append-only input by sessions. Returns the keys, the first and the last time, and then the results of the calls."""

    kind = "SESSIONS"
    time: Variable
    # In the unit of the time.
    gap: int
    calls: Sequence[Call]

    @property
    def last_time(self) -> Variable:
        return self.columns[self.inputs[0].key_width + 1]

    def sort_keys(self) -> Sequence[SortKey]:
        return [call.order[0] for call in self.calls if call.order]

    def parameters(self) -> Iterable[object]:
        columns = self.inputs[0].columns
        yield from (columns.index(self.time), self.gap)
        for call in self.calls:
            yield from (call.function, *map(columns.index, call.inputs), *call.order, call.is_standard)

    def describe(self) -> str:
        keys = self.inputs[0].keys
        results = ", ".join(column.name for column in self.columns[len(keys) :])
        partition = f" per {', '.join(key.name for key in keys)}" if keys else ""
        return f"{results}{partition} by {self.time.name}"

    def state(self) -> str:
        return f"one entry per session; {self._growth('session')}"


def expiry_of(step: FinalStep | RetentionStep) -> Closing:
    """When the retention of a step deletes a row. It starts when the row closes."""
    (closing,) = step.closings
    assert closing is not None, "the planner has chosen a time with a lag"
    assert step.retention is not None, "the caller has checked that"
    return closing._replace(lag_us=max(closing.lag_us, 0) + step.retention.span_ms * 1_000)


def final_retention_ms(steps: Sequence[Step]) -> int | None:
    """The RETENTION of a view with EMIT ON WINDOW CLOSE."""
    result = steps[-1]
    return result.retention.span_ms if isinstance(result, FinalStep) and result.retention else None


def timed_reads(steps: Sequence[Step]) -> list[ReadStep]:
    return [step for step in steps if isinstance(step, ReadStep) and step.time is not None]


def timed_steps(steps: Sequence[Step]) -> set[Step]:
    """Return the steps on the way from a source with a watermark to a step that uses it."""
    needed, timed = with_producers(step for step in steps if step.closings), set[Step]()
    for step in filter(needed.__contains__, steps):
        if (isinstance(step, ReadStep) and step.time) or any(flow.producer in timed for rows in step.inputs for flow in rows.flows):
            timed.add(step)
    return timed
