"""A compute task: runs all steps of a view for one partition of the repartition topic.

At a commit, every change that the task has received is either applied or stored. If any is only stored, a record is on its way to the task.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import Any, Final, final

from odradek.changes.commits.items import SEQUENCED
from odradek.sql.engines.views.collations import check_collation_keys
from odradek.sql.engines.views.doubts import DOUBT
from odradek.sql.engines.views.encoding import unpack
from odradek.sql.engines.views.event_time.idleness import FINAL_TIME
from odradek.sql.engines.views.event_time.lateness import NO_TIME, storable_ms
from odradek.sql.engines.views.event_time.progress import TIME_INPUT, Progress
from odradek.sql.engines.views.event_time.steps import FinalStep
from odradek.sql.engines.views.event_time.wiring import closer_of, timed_operator
from odradek.sql.engines.views.exchange import Exchange, View, assembled
from odradek.sql.engines.views.operators.aggregate import Aggregate, ExpiringAggregate
from odradek.sql.engines.views.operators.base import OneRow, Operator, Resources
from odradek.sql.engines.views.operators.change_table import ChangeTable
from odradek.sql.engines.views.operators.clock import ClockTest
from odradek.sql.engines.views.operators.deferred import Deferred
from odradek.sql.engines.views.operators.explode import Explode
from odradek.sql.engines.views.operators.first_row import FirstRow
from odradek.sql.engines.views.operators.input_buffers import input_buffer
from odradek.sql.engines.views.operators.join import Join
from odradek.sql.engines.views.operators.result import KeyedResult, KeylessResult, Publish
from odradek.sql.engines.views.operators.stored_calls import StoredCalls
from odradek.sql.engines.views.operators.table import Table
from odradek.sql.engines.views.operators.tiles import Tiles
from odradek.sql.engines.views.operators.top import TopPeers, TopRows
from odradek.sql.engines.views.operators.window import Window
from odradek.sql.engines.views.plan import (
    AggregateStep,
    ClockStep,
    ExplodeStep,
    JoinStep,
    ReadStep,
    ResultStep,
    Step,
    TableStep,
    TileStep,
    TopStep,
    ViewPlan,
    WindowStep,
)
from odradek.sql.engines.views.problems import PENDING, Problems, note_backlog, note_clocks, waiting_rows
from odradek.sql.engines.views.publisher import Publisher
from odradek.sql.engines.views.scheduling import Scheduler
from odradek.sql.engines.views.source_starts import note_starts
from odradek.sql.engines.views.state import Section, TaskSection, ViewState
from odradek.sql.engines.views.stored_calls import StoredCallStep
from odradek.sql.engines.views.time_zones import check_zone_rules
from odradek.sql.engines.views.transactions.gate import Gate
from odradek.sql.language.rows.change_rows import declared_copy
from odradek.streams.errors import FatalError
from odradek.streams.processors.node import NodeContext
from odradek.streams.records import RawRecord

# The steps run when this much input has arrived, and before each commit.
_BATCH_ITEMS: Final = 32_768
_BATCH_BYTES: Final = 2 << 20
# The same limits for input that is combined by key. An item whose key is already buffered counts for a share of its size.
_BUFFERED_KEYS_MAX: Final = 65_536
_BUFFERED_BYTES_MAX: Final = 4 << 20
_REPEATED_KEY_SHARE: Final = 0.125
# This bounds the memory of a transaction if the commit interval is long.
_RUNS_PER_COMMIT_MAX: Final = 4
# The steps of a view with NOW() also run at this interval.
TICK_MS: Final = 1_000
# This follows the stored format after an arrival without an offset, so that an earlier release fails instead of misreading that.
_NEWER_STATE: Final = " of release 0.5"
# A reader of release 0.5 addresses this input if it has skipped the rows that the server had in its copy of a table.
_SKIPPED_INPUT: Final = -2


class UnfinishedLoad(FatalError):
    """Release 0.5 has started the view from the copies of its tables, and has not loaded all of their rows."""

    def __init__(self) -> None:
        super().__init__("an earlier release has not finished loading the view's tables, so the view has to be rebuilt")


@final
class ComputeTask:
    def __init__(self, view: View, node: NodeContext, state: ViewState, publisher: Publisher) -> None:
        self._view, self._node, self._context = view, node, node.context
        self._exchange = Exchange(view, node, is_reader=False)
        self._publisher, self._held = publisher, publisher.held
        self._exchange.on_doubt = self._held.doubt
        self._items = self._size_bytes = self._runs = 0
        self._buffers = {step.number: buffer for step in view.plan.steps if (buffer := input_buffer(step)) is not None}
        self._buffered_keys = self._buffered_bytes = 0
        self._paged_step = _paged_step(view.plan)
        header, expected = state.section(0, TaskSection.FORMAT), f"{view.plan.fingerprint}/{view.partitions}"
        if (stored := header.synced().get(header.prefix)) is not None:
            _check_format(stored.decode().removesuffix(_NEWER_STATE), expected)
        self._header, self._newer_format = header, (expected + _NEWER_STATE).encode()
        self._has_newer_format = stored == self._newer_format
        # This entry exists from the first commit that includes a record, and therefore an offset.
        self._progress = state.section(0, TaskSection.PROGRESS)
        self._has_progress = self._progress.synced().get(self._progress.prefix) is not None
        if self._has_progress and PENDING not in node.context.offset_metadata:
            raise FatalError(
                "the view has state, but its committed offsets have expired or were reset, so it would count records twice; "
                "drop the view and create it again"
            )
        loads = state.section(0, TaskSection.LOADS)
        if loads.synced().get(loads.prefix) is not None:
            raise UnfinishedLoad
        self._starts, self._pieces = state.section(0, TaskSection.SOURCE_STARTS), state.section(0, TaskSection.PIECES)
        check_collation_keys(view.plan, node.context.offset_metadata)
        check_zone_rules(view.plan, view.env.functions, node.context.offset_metadata)
        self._gate = Gate(view, view.plan.transactions, node, state, publisher.publish_all) if view.plan.transactions else None
        publish: Publish = self._gate.hold if self._gate else publisher.publish_all
        self._schedulers = {step: self._scheduler(step, state, publish) for step in view.plan.steps if not isinstance(step, ReadStep)}
        self._time = Progress(view, node.context.partition, self._exchange, state.section(0, TaskSection.WATERMARKS))
        self._queued_rows = max(waiting_rows(node.context.offset_metadata) - self._job_rows(), 0)
        self._is_due = stored is None
        if stored is None:
            header.writes[header.prefix] = expected.encode()
            for scheduler in self._schedulers.values() if node.context.partition == 0 else ():
                scheduler.operator.initialize()
        if view.plan.uses_clock:
            node.wall_clock_punctuations.add(node.context.now_ms(), TICK_MS, node.name, self._tick)

    def _scheduler(self, step: Step, state: ViewState, publish: Publish) -> Scheduler:
        view, pacer, sections = self._view, self._node.environment.pacer, dict[int, Section]()

        def section(number: int) -> Section:
            sections[number] = state.section(step.number, number)
            return sections[number]

        problems, broadcast = Problems(self._context, view.log, step.id), partial(self._exchange.broadcast, step)
        resources = Resources(view.env.functions, problems, section, broadcast, self._context.now_ms, pacer)
        operator = timed_operator(step, resources, self._publisher) or _operator(step, resources, publish)
        return Scheduler(operator, state, step.number, pacer, closer_of(step, operator, sections, partial(state.section, step.number)))

    def _tick(self, now_ms: int) -> None:
        self._is_due = True

    def process(self, key: None, records: Iterator[RawRecord]) -> None:
        plan = self._view.plan
        for record in records:
            assert record.key is not None
            assert record.value is not None
            fingerprint, number, side, *piece = unpack(record.key)
            _check_format(fingerprint, plan.fingerprint)
            if (data := assembled(self._pieces, record.value, *piece) if piece else record.value) is None:
                continue
            if side == _SKIPPED_INPUT:
                raise UnfinishedLoad
            if self._gate and side == SEQUENCED:
                self._items += self._gate.receive(record.offset, number, data)
                self._size_bytes += len(data)
            elif side == TIME_INPUT:
                self._time.receive(unpack(data))
            elif items := self._schedulers[plan.steps[number - 1]].operator.decoders[side](data):
                self._receive(number, side, items, len(data))
            elif any(header.key == DOUBT.key for header in record.headers):
                self._held.doubt()
            else:
                note_starts(record.headers, self._starts, self._context.offset_metadata)
                # Stored work is waiting, and should not wait for the commit interval too.
                self._context.commit_requested = True
            if not self._has_newer_format and self._gate and record.offset < 0:
                self._header.writes[self._header.prefix], self._has_newer_format = self._newer_format, True
            if not self._has_progress:
                self._progress.writes[self._progress.prefix], self._has_progress = b"1", True
            self._is_due = True
            if self._has_full_batch():
                self._run()
                self._context.commit_requested |= self._runs >= _RUNS_PER_COMMIT_MAX or not self._is_idle()
                self._context.is_interrupted = True
                return

    def _receive(self, number: int, side: int, items: list[Any], size_bytes: int) -> None:
        if side == 0 and number in self._buffers:
            new_count = self._buffers[number].add(items)
            counted_items = new_count + _REPEATED_KEY_SHARE * (len(items) - new_count)
            self._buffered_keys += new_count
            self._buffered_bytes += int(size_bytes * counted_items / len(items))
            self._node.environment.pacer.offer_pause()
        else:
            self._exchange.inboxes[number][side] += items
            self._items += len(items)
            self._size_bytes += size_bytes

    def _has_full_batch(self) -> bool:
        has_full_buffers = self._buffered_keys >= _BUFFERED_KEYS_MAX or self._buffered_bytes >= _BUFFERED_BYTES_MAX
        return has_full_buffers or self._items >= _BATCH_ITEMS or self._size_bytes >= _BATCH_BYTES

    def flush(self) -> None:
        gate = self._gate
        if self._is_due:
            self._run()
        while gate and gate.is_due and self._runs < _RUNS_PER_COMMIT_MAX:
            self._run()
        if self._runs:
            self._runs = 0
            for scheduler in self._schedulers.values():
                scheduler.save()
            self._time.flush()
            clocks = [one.operator.clock_ms for one in self._schedulers.values() if one.operator.clock_ms is not None]
            note_clocks(clocks, self._context)
            is_held = gate is not None and gate.flush()
            has_work = not self._is_idle() or (gate is not None and gate.is_due)
            self._note_backlog()
            self._context.offset_metadata[PENDING] = int(has_work or is_held)
            if has_work:
                self._exchange.send(self._context.partition, self._view.plan.steps[-1], 0, [])
            self._exchange.announce_errors()
        self._held.flush(is_complete=self._is_idle() and (gate is None or gate.is_published))
        result = self._view.plan.steps[-1]
        if isinstance(result, FinalStep) and self._held.is_clear and self._time.input_ms(result) > self._schedulers[result].offered_ms:
            # The final rows have waited for the end of a fault.
            self._context.offset_metadata[PENDING] = 1
            self._exchange.send(self._context.partition, result, 0, [])
        self._note_final_time()

    def _note_final_time(self) -> None:
        """The views that read this one learn from it that no row is missing, even if it writes none for a long time."""
        watermark = self._view.plan.watermark
        if watermark is None or not self._held.is_clear:
            return
        scheduler = self._schedulers[self._view.plan.steps[-1]]
        if scheduler.is_idle and scheduler.time_ms != NO_TIME:
            self._context.offset_metadata[FINAL_TIME] = storable_ms(scheduler.time_ms - watermark.lag_ms)

    def _note_backlog(self) -> None:
        for scheduler in self._schedulers.values():
            self._queued_rows += scheduler.queued_rows
            scheduler.queued_rows = 0
        # An earlier release may have queued rows without counting them.
        if self._is_idle() or self._queued_rows < 0:
            self._queued_rows = 0
        note_backlog(self._context, self._queued_rows + self._job_rows())

    def _job_rows(self) -> int:
        return sum(scheduler.operator.waiting_rows() for scheduler in self._schedulers.values())

    def _is_idle(self) -> bool:
        return all(scheduler.is_idle for scheduler in self._schedulers.values())

    def _run(self) -> None:
        self._items, self._size_bytes, self._is_due = 0, 0, False
        self._runs += 1
        self._buffered_keys = self._buffered_bytes = 0
        self._context.timestamp = self._context.now_ms()
        if self._gate and self._gate.is_releasing:
            return
        for number, key, version in self._gate.take() if self._gate and self._is_idle() else ():
            self._exchange.inboxes[number][0].append((key, version))
        # A view of whole transactions must also have one time in all its steps.
        may_tick = self._gate is None or self._is_idle()
        for step, scheduler in self._schedulers.items():
            if step.uses_clock and may_tick and scheduler.is_idle:
                scheduler.operator.advance_clock(self._context.timestamp)
            if step.number in self._buffers:
                self._drain_buffer(step)
            self._run_step(step)
            if step in self._time.steps:
                self._advance_time(step)
        if self._gate and self._is_idle():
            self._gate.on_idle()

    def _drain_buffer(self, step: Step) -> None:
        """Run a step on its buffer page by page where possible, so that each page's objects stay in the CPU's cache."""
        inboxes, buffer = self._exchange.inboxes, self._buffers[step.number]
        if buffer.is_empty:
            return
        if step.number in inboxes:
            buffer.add(inboxes[step.number].pop(0, []))
        if not _takes_pages(step) or not self._is_idle():
            if items := list(chain.from_iterable(buffer.take())):
                inboxes[step.number][0] += items
            return
        has_published = False
        for page in buffer.take():
            inboxes[step.number][0] = page
            self._run_step(step)
            if step is self._paged_step:
                self._run_step(self._view.plan.steps[-1])
                has_published = has_published or not self._held.is_holding
        # An error holds back the changes of its whole batch.
        if has_published and self._held.is_holding:
            self._held.take_back()

    def _run_step(self, step: Step) -> None:
        scheduler = self._schedulers[step]
        if isinstance(step, ResultStep):
            self._exchange.announce_errors()
            self._held.check()
        scheduler.run(self._exchange.inboxes.pop(step.number, {}))
        self._emit(step)

    def _advance_time(self, step: Step) -> None:
        """Held rows are released by key, so final rows wait in their step to keep the order of their times."""
        scheduler = self._schedulers[step]
        if self._held.is_clear or not isinstance(step, FinalStep):
            scheduler.advance_time(self._time.input_ms(step))
        self._emit(step)
        self._time.note_output(step, scheduler.time_ms)

    def _emit(self, step: Step) -> None:
        if changes := self._schedulers[step].take_output():
            self._exchange.emit(step, changes)


def _paged_step(plan: ViewPlan) -> Step | None:
    """Return the step whose buffer can reach the result page by page, because each of its keys has its own row there."""
    result = plan.steps[-1]
    assert isinstance(result, ResultStep)
    flows = result.inputs[0].flows
    if not (result.is_unique and result.inputs[0].is_local and len(flows) == 1):
        return None
    step = flows[0].producer
    # A group with values can be in several pages.
    return None if isinstance(step, AggregateStep) and not step.is_preaggregated else step


def _takes_pages(step: Step) -> bool:
    """A retention depends on all keys, and a group with sorted values would be recomputed for each page."""
    return not isinstance(step, AggregateStep) or not (step.retention or any(call.is_ordered for call in step.calls))


def _check_format(found: str, expected: str) -> None:
    if found != expected:
        raise FatalError(
            f"the view's state was written for the plan {found}, but this server has the plan {expected}; "
            "run the release that created the view, or drop the view and create it again"
        )


def _operator(step: Step, resources: Resources, publish: Publish) -> Operator:
    match step:
        case TableStep():
            read = step.inputs[0].flows[0].producer
            if isinstance(read, ReadStep) and (source := read.source.captured):
                return ChangeTable(step, resources, source.name, declared_copy(source, [one.name for one in read.columns]))
            return Table(step, resources)
        case ExplodeStep():
            return Explode(step, resources)
        case StoredCallStep():
            return StoredCalls(step, resources)
        case AggregateStep():
            aggregate = Aggregate(step, resources) if step.retention is None else ExpiringAggregate(step, resources)
            return Deferred(step, resources, aggregate) if step.collections else aggregate
        case WindowStep():
            return Window(step, resources)
        case TileStep():
            return Tiles(step, resources)
        case ClockStep():
            return ClockTest(step, resources)
        case JoinStep():
            return Join(step, resources)
        case TopStep() if step.keeps_first_row:
            return FirstRow(step, resources)
        case TopStep():
            return TopRows(step, resources) if step.function == "ROW_NUMBER" else TopPeers(step, resources)
        case ResultStep():
            return KeyedResult(step, resources, publish) if step.is_unique else KeylessResult(step, resources, publish)
    return OneRow(step)
