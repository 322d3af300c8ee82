"""Writes all rows of a table again after its definition has changed, so that its topic agrees with its store.

Any replacement also does this for a task that has failed to compute or to write a row.

Each task commits a checksum of the definition with its offsets once it has finished. After a crash it starts over, which is harmless.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from odradek.sql.engines.streaming.flow import Assembly, TableFlow, View
from odradek.sql.language.catalog.plan import Aggregate, QueryPlan, Step
from odradek.streams.dsl.graph import ProcessorStep
from odradek.streams.processors.node import NodeContext, Process

# A task commits this value after a failure that writing its rows again can repair. It identifies the revision of the query.
MARK_NAME: Final = "sql:failed"
_CHECKSUM_NAME: Final = "sql:rows"
_UNFINISHED: Final = -1
_ROWS_PER_TURN: Final = 1_000


def can_republish(root: Step) -> bool:
    """A final result is written only once."""
    last = next((step for step in root.walk() if isinstance(step, Aggregate)), None)
    return root.shape.is_table and not (last is not None and last.emits_final)


def awaits_repair(values: Mapping[str, int], revision: int) -> bool:
    """Whether a task with this offset metadata has yet to write the rows that have failed in an earlier revision."""
    return _CHECKSUM_NAME in values and values.get(MARK_NAME, revision) != revision


def republished(assembly: Assembly, plan: QueryPlan, flow: TableFlow, revision: int) -> TableFlow:
    if flow.view is None or not can_republish(plan.root):
        return flow
    definition = [plan.explain(), *map(str, plan.columns), str(assembly.scope(()).wraps)]
    operator = partial(_republish, flow.view, zlib.crc32("".join(definition).encode(errors="replace")), plan.is_revised, revision)
    step = flow.table.graph.add(flow.table.step, ProcessorStep("Republish", operator, [flow.view.store]))
    return replace(flow, table=replace(flow.table, step=step))


def _republish(view: View, checksum: int, is_revised: bool, revision: int, node: NodeContext) -> Process:
    context, store = node.context, node.store(view.store)
    is_current = context.offset_metadata.setdefault(_CHECKSUM_NAME, _UNFINISHED if is_revised else checksum) == checksum
    if is_current and not awaits_repair(context.offset_metadata, revision):
        return node.forward
    context.offset_metadata[_CHECKSUM_NAME], entries = _UNFINISHED, store.items()

    def write_some(now_ms: int) -> None:
        keys = [key for key, _ in islice(entries, _ROWS_PER_TURN)]
        for key in keys:
            # The scan reads ahead, so its values may be outdated.
            if (found := store.read(key)) is not None:
                row, context.timestamp = found
                for function in view.functions:
                    row = None if row is None else function(key, row)
                node.forward(key, (row, None, True))
        if len(keys) < _ROWS_PER_TURN:
            context.offset_metadata[_CHECKSUM_NAME], context.commit_requested = checksum, True
            if awaits_repair(context.offset_metadata, revision):
                del context.offset_metadata[MARK_NAME]
            schedule.cancel()

    schedule = node.wall_clock_punctuations.add(context.now_ms(), 1, node.name, write_some)
    return node.forward
