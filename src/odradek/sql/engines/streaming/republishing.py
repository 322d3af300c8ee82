"""Writes all rows of a table again after its definition has changed, so that its topic agrees with its store.

Each task commits a checksum of the definition with its offsets once it has finished. After a crash it starts over, which is harmless.
"""

from __future__ import annotations

import zlib
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from odradek.sql.engines.streaming.flow import Assembly, TableFlow, View
from odradek.sql.language.catalog.plan import Aggregate, QueryPlan
from odradek.streams.dsl.graph import ProcessorStep
from odradek.streams.processors.node import NodeContext, Process

_CHECKSUM_NAME: Final = "sql:rows"
_UNFINISHED: Final = -1
_ROWS_PER_TURN: Final = 1_000


def republished(assembly: Assembly, plan: QueryPlan, flow: TableFlow) -> TableFlow:
    """A final result is written only once, so it is excluded."""
    last = next((step for step in assembly.steps if isinstance(step, Aggregate)), None)
    if flow.view is None or (last is not None and last.emits_final):
        return flow
    definition = [plan.explain(), *map(str, plan.columns), str(assembly.scope(()).wraps)]
    operator = partial(_republish, flow.view, zlib.crc32("".join(definition).encode(errors="replace")), plan.is_revised)
    step = flow.table.graph.add(flow.table.step, ProcessorStep("Republish", operator, [flow.view.store]))
    return replace(flow, table=replace(flow.table, step=step))


def _republish(view: View, checksum: int, is_revised: bool, node: NodeContext) -> Process:
    context, store = node.context, node.store(view.store)
    if context.offset_metadata.setdefault(_CHECKSUM_NAME, _UNFINISHED if is_revised else checksum) == checksum:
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
            schedule.cancel()

    schedule = node.wall_clock_punctuations.add(context.now_ms(), 1, node.name, write_some)
    return node.forward
