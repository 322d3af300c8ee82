"""The steps that maintain a view. They decide the layout of its state, so a change here is a change of the stored format."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import ClassVar, Final, Literal, NamedTuple

from odradek.base.units import span_words
from odradek.sql.engines.views.relations import Call, Number, Retention, SortKey, Variable, WindowCall
from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.errors import LimitExceeded
from odradek.sql.language.catalog.model import Watermark
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION
from odradek.sql.language.syntax.expressions import Expression, FunctionCall
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import STRING, SqlType, nested_types

FORMAT_VERSION: Final = 1
STEPS_MAX: Final = 200
RANK_MAX: Final = 10_000
# The most rows that a window function reads for one result, and the most if that result is a collection.
WINDOW_ROWS_MAX: Final = 100_000
COLLECTED_ROWS_MAX: Final = 1_000
# A partition's boundaries between tiles are one entry, which each change rewrites.
TILES_MAX: Final = 100
# A window's state keys contain its rows, and SQLite reads a whole key for each comparison. Stored state depends on this value.
WINDOW_ROW_BYTES_MAX: Final = 128 << 10
# The most values in the collection of a group.
COLLECTED_VALUES_MAX: Final = 20_000
# A row or a value counts once more for each time that it has this size.
ROW_BYTES: Final = 512
VALUE_BYTES: Final = 48
ROW_ID: Final = "_ROW_ID"


def too_many_steps() -> LimitExceeded:
    return LimitExceeded(f"The view needs more than {STEPS_MAX} steps, or is nested too deeply.", hint="Move a part of it to another view.")


class Stage(NamedTuple):
    """Stateless work on a row: test a condition, compute the column `target`, or multiply the weight."""

    kind: Literal["filter", "compute", "repeat"]
    expression: Expression
    target: Variable | None = None


class Flow(NamedTuple):
    producer: Step
    stages: tuple[Stage, ...] = ()


@dataclass(frozen=True)
class Input:
    """The rows that a step receives. Their first `key_width` columns select the task, unless they are already in the right one."""

    flows: Sequence[Flow]
    columns: Sequence[Variable]
    key_width: int
    is_local: bool
    is_append_only: bool

    @property
    def types(self) -> list[SqlType]:
        return [column.type for column in self.columns]

    @property
    def keys(self) -> Sequence[Variable]:
        return self.columns[: self.key_width]


class Closing(NamedTuple):
    """No later change reaches the state whose `column` is more than `lag_us` before the watermark.

    That state is whole `groups` or rows, the groups of `sessions` that end there, or the `history` of a window's partitions.
    """

    column: Variable
    unit_us: int
    lag_us: int
    kind: Literal["groups", "sessions", "history"] = "groups"

    def bound(self, watermark_ms: int) -> int:
        """The values below this one are closed."""
        return -((self.lag_us - watermark_ms * 1_000) // self.unit_us)

    def __str__(self) -> str:
        verb, lag_ms = ("reaches", self.lag_us // 1_000 + 1) if self.lag_us % 1_000_000 else ("passes", self.lag_us // 1_000)
        shift = f" {'+' if lag_ms > 0 else '-'} {span_words(abs(lag_ms))}" if lag_ms else ""
        return f"until the watermark {verb} {self.column.name}{shift}"


@dataclass(eq=False)
class Step:
    """`columns` are those of the output."""

    inputs: Sequence[Input]
    columns: list[Variable]
    number: int = field(default=0, init=False)
    # Whether the number of output rows can grow for as long as a stream does.
    is_unbounded: bool = field(default=False, init=False)
    # For each input, when its state is removed. Empty if the step uses no watermark.
    closings: tuple[Closing | None, ...] = field(default=(), init=False)

    kind: ClassVar[str] = "VALUES"
    uses_clock: ClassVar[bool] = False
    # What lets a watermark bound its state.
    bounding_clause: ClassVar[str] = ""

    @property
    def id(self) -> str:
        return f"{self.kind}-{self.number}"

    @property
    def has_unbounded_input(self) -> bool:
        return any(flow.producer.is_unbounded for one in self.inputs for flow in one.flows)

    @property
    def is_bounded(self) -> bool:
        """Whether the output has a limited size whatever the input."""
        return False

    def sort_keys(self) -> Sequence[SortKey]:
        return ()

    def parameters(self) -> Iterable[object]:
        """What the meaning of the step's state depends on, apart from its columns."""
        return ()

    def describe(self) -> str:
        return "one row"

    def state(self) -> str:
        return "nothing"

    def advice(self) -> str:
        """How to bound the state, if it grows without limit."""
        if self.closings or self.is_bounded or not (self.bounding_clause and self.has_unbounded_input):
            return ""
        streams = [read.source for read in upstream_sources(self) if read.source.key is None and not read.source.definition.watermark]
        if len(self.inputs) > 1 and not all(any(flow.producer.is_unbounded for flow in rows.flows) for rows in self.inputs):
            # A change of a table affects its matches of any age.
            return ""
        return ", and ".join([*(source.watermark_advice for source in streams[:1]), f"use {self.bounding_clause}"])

    def _growth(self, unit: str = "row") -> str:
        if self.closings:
            return str(self.closings[0])
        return f"grows without limit, with each new {unit}" if self.has_unbounded_input else "bounded by the size of its input"


@dataclass(eq=False)
class ReadStep(Step):
    """Decodes a topic in a reader task. The key columns of a table come first."""

    kind = "SOURCE"
    source: ViewSource
    # The column by which it drops late records, if the view uses the source's watermark.
    time: Variable | None = field(default=None, init=False)

    def parameters(self) -> Iterable[object]:
        return [self.source.topic, self.source.definition.watermark] if self.time else [self.source.topic]

    def describe(self) -> str:
        text = f"{self.source.name} from topic {self.source.topic}, columns: {_listed(self.columns) or 'none'}"
        watermark = self.source.definition.watermark
        if self.time is None or watermark is None:
            return text
        return f"{text} | watermark: {watermark.column}" + f" - {span_words(watermark.lateness_ms)}" * bool(watermark.lateness_ms)


class TableStep(Step):
    kind = "TABLE"

    def describe(self) -> str:
        return f"latest row by {_listed(self.inputs[0].keys)}"

    def state(self) -> str:
        return "one entry per key; grows with each new key, and keeps deleted keys without limit"


@dataclass(eq=False)
class ExplodeStep(Step):
    kind = "FLAT_MAP"
    calls: Sequence[FunctionCall]

    def parameters(self) -> Iterable[object]:
        return map(format_expression, self.calls)

    def describe(self) -> str:
        return _listed(self.calls)


@dataclass(eq=False)
class AggregateStep(Step):
    """Returns the keys and then the results of the calls."""

    kind = "AGGREGATE"
    bounding_clause = "a window of the watermark's column in GROUP BY, as TUMBLE(stream, ts, INTERVAL '1 minute') gives"
    calls: Sequence[Call]
    is_total: bool
    retention: Retention | None

    def sort_keys(self) -> Sequence[SortKey]:
        return [call.order[0] for call in self.calls if call.order and call.function != "FOLD"]

    def stores_values(self, call: Call) -> bool:
        return call.distinct or call.is_ordered or (call.function == "FIRST" and not self.inputs[0].is_append_only)

    @property
    def collections(self) -> list[Call]:
        return [call for call in self.calls if call.function == "FOLD"]

    @property
    def is_preaggregated(self) -> bool:
        return not (self.inputs[0].is_local or any(map(self.stores_values, self.calls)))

    @property
    def is_bounded(self) -> bool:
        return self.retention is not None or not self.inputs[0].keys

    def parameters(self) -> Iterable[object]:
        yield from (self.is_total, self.is_preaggregated, self.retention and self.retention.span_ms)
        for call in self.calls:
            yield from (call.function, call.distinct, *map(self.inputs[0].columns.index, call.inputs), *call.order)
            if call.is_standard:
                yield "standard"
            if call.is_ordered:
                yield from (call.constant, call.folded and format_expression(call.folded))

    def describe(self) -> str:
        keys = self.inputs[0].keys
        return (_listed(self.columns[len(keys) :]) or "distinct rows") + f" by {_listed(keys)}" * bool(keys)

    def state(self) -> str:
        has_values = any(self.stores_values(call) and not call.keeps_only_state(self.inputs[0].is_append_only) for call in self.calls)
        if not has_values and not self.inputs[0].keys:
            return "one entry"
        growth = "bounded by the retention" if self.retention else self._growth("value" if has_values else "group")
        if self.collections:
            growth += f" | a change recomputes its group; limit: {self.collections[0].constant:,} values"
        elif has_values and any(call.function == "USER" for call in self.calls):
            growth += f" | with ORDER BY or without undo, a change recomputes its group; limit: {COLLECTED_VALUES_MAX:,} values"
        return f"one entry per group{' and per distinct value' * has_values}; {growth}"


@dataclass(eq=False)
class JoinStep(Step):
    """Returns the left columns, and then the right columns or the mark."""

    kind = "JOIN"
    bounding_clause = "a condition on both times, such as b.ts BETWEEN a.ts AND a.ts + INTERVAL '1 hour'"
    join_kind: str
    # The operators that compare the leading columns of the two inputs: the keys, and then at most one inequality.
    comparisons: Sequence[str]
    # What a pair with equal keys must satisfy. The inequality comes first.
    conditions: Sequence[Expression]
    # The columns that later steps read.
    used: frozenset[Variable]

    def parameters(self) -> Iterable[object]:
        return self.join_kind, *self.comparisons, _listed(self.conditions)

    def describe(self) -> str:
        keys = zip(self.inputs[0].keys, self.comparisons, self.inputs[1].keys, strict=False)
        tests = [*(f"{left.name} {operator} {right.name}" for left, operator, right in keys), *map(format_expression, self.conditions)]
        return f"{'exists' if self.join_kind == 'MARK' else self.join_kind.lower()} on {' AND '.join(tests) or 'true'}"

    def state(self) -> str:
        return f"one entry per distinct row of each input; {self._bounds()}"

    def _bounds(self) -> str:
        if not self.closings:
            return self._growth()
        bounds = []
        for side, rows, closing in zip(("left", "right"), self.inputs, self.closings, strict=True):
            is_unbounded = any(flow.producer.is_unbounded for flow in rows.flows)
            bounds.append(f"{side}: {closing or ('grows without limit, with each new row' if is_unbounded else 'bounded by its size')}")
        return "; ".join(bounds)


@dataclass(eq=False)
class TopStep(Step):
    """Returns the input columns and the rank. Unless `shows_rank` is set, the rank is 0, so rows that only move are not updated."""

    kind = "TOP"
    bounding_clause = "a window of the watermark's column in PARTITION BY"
    function: str
    order: Sequence[SortKey]
    first: int
    last: int
    shows_rank: bool
    # Whether the step keeps one row per group in one entry. Plans before release 0.8 also store that row's position.
    has_single_entries: bool = field(default=False, kw_only=True)

    def sort_keys(self) -> Sequence[SortKey]:
        return self.order

    @property
    def stores_only_top(self) -> bool:
        return self.inputs[0].is_append_only and self.function == "ROW_NUMBER"

    @property
    def keeps_first_row(self) -> bool:
        """Whether the step stores and shows one row for each group."""
        return self.stores_only_top and self.first == self.last == 1

    @property
    def is_bounded(self) -> bool:
        return self.function == "ROW_NUMBER" and not self.inputs[0].keys

    def parameters(self) -> Iterable[object]:
        layout = ("single entries",) if self.has_single_entries else ()
        return self.function, self.first, self.last, self.shows_rank, *self.order, *layout

    def describe(self) -> str:
        return f"{self.function} {self.first} to {self.last}{_window_text(self)}"

    def state(self) -> str:
        if not self.stores_only_top:
            return f"one entry per distinct row; {self._growth()}"
        return f"at most {self.last} rows" + f" per group; {self._growth('group')}" * (not self.is_bounded)


@dataclass(eq=False)
class WindowStep(Step):
    """Returns the input columns, and then the results of the calls."""

    kind = "WINDOW"
    bounding_clause = "ORDER BY the watermark's column with a frame that ends and without LEAD, or a window of that column in PARTITION BY"
    order: Sequence[SortKey]
    calls: Sequence[WindowCall]
    rows_max: int

    def sort_keys(self) -> Sequence[SortKey]:
        return self.order

    def parameters(self) -> Iterable[object]:
        yield from (self.rows_max, *self.order)
        for call, frame, ignores_nulls in self.calls:
            yield from (call.function, call.distinct, *map(self.inputs[0].columns.index, call.inputs), *call.order, call.constant)
            yield from (call.folded and format_expression(call.folded), call.is_standard, *frame, ignores_nulls)

    def describe(self) -> str:
        names = ", ".join(one.name.partition(" OVER ")[0] for one in self.columns[-len(self.calls) :])
        return f"{names}{_window_text(self)}"

    def state(self) -> str:
        if any(None in (one.frame.start, one.frame.end) and not one.is_running for one in self.calls):
            work, unit = "its partition", "per partition"
        else:
            is_running = any(one.is_running for one in self.calls)
            work, unit = "the later rows that it affects" if is_running else "the nearby rows", "per moving frame or group of ties"
        limits = f"{self.rows_max:,} rows {unit}, {WINDOW_ROW_BYTES_MAX >> 10} KiB per row"
        growth = self._growth()
        if any(closing and closing.kind == "history" for closing in self.closings):
            growth += ", and then " + ("each partition's last rows" if self.time_reach is None else "while a later frame can reach it")
        return f"one entry per row; {growth} | a change recomputes {work}; limit: {limits}"

    @property
    def time_reach(self) -> int | None:
        """The most by which two rows that affect each other can differ in the first sort key, if that is limited."""
        distances: list[Number] = []
        for call, (unit, start, end, _), _ in self.calls:
            if call.function == "SESSION":
                distances.append(call.constant or 0)
            elif unit == "RANGE" and start is not None and end is not None:
                distances += [start, -start, end, -end]
            else:
                return None
        return math.ceil(max(distances))


@dataclass(eq=False)
class TileStep(Step):
    """Returns the input columns and NTILE(count)."""

    kind = "TILES"
    bounding_clause = TopStep.bounding_clause
    order: Sequence[SortKey]
    count: int

    def sort_keys(self) -> Sequence[SortKey]:
        return self.order

    def parameters(self) -> Iterable[object]:
        return self.count, *self.order

    def describe(self) -> str:
        return f"NTILE({self.count}){_window_text(self)}"

    def state(self) -> str:
        work = f"a change visits the rows that change their tile; limit: {WINDOW_ROW_BYTES_MAX >> 10} KiB per row"
        return f"one entry per distinct row; {self._growth()} | {work}"


@dataclass(eq=False)
class ClockStep(Step):
    """Compares a column with an expression of the clock. Unless it is a filter, it returns the input columns and the result."""

    kind = "CLOCK"
    uses_clock = True
    value: Variable
    operator: str
    bound: Expression
    # The bound never falls below the value that it had this long ago. None if it can return to any value.
    slack_ms: int | None
    is_filter: bool

    @property
    def is_bounded(self) -> bool:
        return self.is_filter and self.slack_ms is not None and self.operator in (">", ">=", "=")

    def parameters(self) -> Iterable[object]:
        return self.describe(), self.slack_ms, self.is_filter

    def describe(self) -> str:
        return f"{self.value.name} {self.operator} {format_expression(self.bound)}"

    def state(self) -> str:
        if self.slack_ms is None:
            return f"one entry per distinct row, because the bound can fall; {self._growth()}"
        return "one entry per distinct row until the bound has passed it"


@dataclass(eq=False)
class ResultStep(Step):
    """If `is_unique` is set, the input's key columns identify a row. With `is_ordered`, they do so after every batch."""

    kind = "VIEW"
    is_unique: bool
    is_ordered: bool

    def parameters(self) -> Iterable[object]:
        return self.is_unique, self.is_ordered

    def describe(self) -> str:
        return f"key {(self.is_unique and _listed(self.inputs[0].keys)) or ROW_ID}"

    def state(self) -> str:
        return f"the rows of the result; {self._growth()}"

    def advice(self) -> str:
        return "add WITH (RETENTION = '7 DAYS'), which needs a time in every row of the result" if self.has_unbounded_input else ""


def with_producers(steps: Iterable[Step]) -> set[Step]:
    found, unvisited = set[Step](), list(steps)
    while unvisited:
        if (step := unvisited.pop()) not in found:
            found.add(step)
            unvisited += (flow.producer for rows in step.inputs for flow in rows.flows)
    return found


def upstream_sources(step: Step) -> list[ReadStep]:
    return sorted((found for found in with_producers([step]) if isinstance(found, ReadStep)), key=lambda read: read.number)


@dataclass(frozen=True)
class TransactionLog:
    """The topic with the BEGIN and END records of a view's connector."""

    topic: str
    format: FormatSpec
    # By source topic, the table's name in END records.
    collections: Mapping[str, str]
    # Older events belong to the backfill, and are not counted.
    history_ms: int
    # Whether the connector has never written these records elsewhere, so that no transaction precedes offset 0.
    is_original: bool = False


@dataclass(frozen=True, eq=False)
class ViewPlan:
    """Each step follows its inputs. `columns` are in the order of the SELECT, and `notices` are for the user who creates the view."""

    steps: Sequence[Step]
    columns: tuple[Column, ...]
    notices: tuple[str, ...] = ()
    # Set if the view shows only whole transactions.
    transactions: TransactionLog | None = field(default=None, kw_only=True)
    stored_fingerprint: str | None = field(default=None, kw_only=True)
    function_revision: int = field(default=FIRST_REVISION, kw_only=True)
    # What the order of each task's final rows guarantees.
    watermark: Watermark | None = field(default=None, kw_only=True)

    @property
    def schema(self) -> Schema:
        """The columns of the view's topic."""
        return Schema(self.columns if Schema(self.columns).keys else (*self.columns, Column(ROW_ID, STRING, "key")))

    @property
    def sources(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(step.source.name for step in self.steps if isinstance(step, ReadStep)))

    @property
    def topics(self) -> tuple[str, ...]:
        topics = tuple(dict.fromkeys(step.source.topic for step in self.steps if isinstance(step, ReadStep)))
        return topics if self.transactions is None else (*topics, self.transactions.topic)

    @property
    def has_inferred_text(self) -> bool:
        """Whether it reads text from a source that `checks_numbers`."""
        reads = (step for step in self.steps if isinstance(step, ReadStep) and step.source.checks_numbers)
        return any(STRING in nested_types(column.type) for step in reads for column in step.columns)

    @property
    def uses_clock(self) -> bool:
        return any(step.uses_clock for step in self.steps)

    @property
    def has_watermarks(self) -> bool:
        return any(step.closings for step in self.steps)

    @property
    def depth(self) -> int:
        """How often a change can pass through the repartition topic. Large jobs need further passes."""
        depths: dict[Step, int] = {}
        for step in self.steps:
            depths[step] = max((depths[flow.producer] + (not one.is_local) for one in step.inputs for flow in one.flows), default=0)
            depths[step] += isinstance(step, AggregateStep) and step.retention is not None
        return depths[self.steps[-1]]

    @cached_property
    def fingerprint(self) -> str:
        if self.stored_fingerprint is not None:
            return self.stored_fingerprint
        parts: list[object] = [FORMAT_VERSION, self.transactions.topic] if self.transactions else [FORMAT_VERSION]
        for step in self.steps:
            parts += [step.id, *step.parameters(), *step.closings]
            for one in step.inputs:
                parts += [_listed(one.columns), *one.types, one.key_width, one.is_local, one.is_append_only]
                for producer, stages in one.flows:
                    parts += [producer.id, *(f"{stage.kind} {format_expression(stage.expression)}" for stage in stages)]
        return hashlib.sha256("\n".join(map(str, parts)).encode(errors="replace")).hexdigest()[:16]

    def explain(self, counts: Mapping[str, int] | None = None) -> str:
        """Return the steps as a tree. `counts` are the numbers of changes that they have produced, by step id."""
        seen: set[Step] = set()

        def lines(step: Step, depth: int, route: str) -> Iterator[str]:
            state = "shared with the same step above" if step in seen and step.inputs else step.state()
            if step not in seen and (advice := step.advice()):
                state += f" | to bound it, {advice}"
            seen.add(step)
            changes = f" | changes: {counts[step.id]}" if counts and step.id in counts else ""
            yield f"{'  ' * depth} > [ {step.kind} ] {step.describe()} | stores: {state}{route}{changes}\n"
            for one in step.inputs:
                for producer, stages in one.flows:
                    if conditions := [format_expression(stage.expression) for stage in stages if stage.kind == "filter"]:
                        yield f"{'  ' * (depth + 1)} > [ FILTER ] {' AND '.join(conditions)}\n"
                    moved = "" if one.is_local else " | repartitioned" if one.key_width else " | sent to one task"
                    yield from lines(producer, depth + 1 + bool(conditions), moved)

        tree = "".join(lines(self.steps[-1], 0, ""))
        if self.transactions is None:
            return tree
        stores = "unfinished transactions, and the ids of recent ones"
        return f" > [ TRANSACTIONS ] whole and in commit order, from topic {self.transactions.topic} | stores: {stores}\n{tree}"


def _window_text(step: TopStep | WindowStep | TileStep) -> str:
    keys, order = _listed(step.inputs[0].keys), ", ".join(map(str, step.order))
    return f"{keys and f' per {keys}'}{order and f' by {order}'}"


def _listed(expressions: Iterable[Expression]) -> str:
    return ", ".join(map(format_expression, expressions))
