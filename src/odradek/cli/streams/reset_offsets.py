"""Decides where each input continues after a reset, and finds the records that the new state would lack."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from odradek.base.identifiers import TopicPartition
from odradek.cli.problems import CommandFailed
from odradek.cli.streams.missing_input import FLAG, StateInputs, missing_input
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import BEGINNING, Position

if TYPE_CHECKING:
    from odradek.streams.edits.verdicts import Comparison


@dataclass(frozen=True, slots=True, kw_only=True)
class Inputs:
    """`partition_counts` has every input. `tables` is None without a program, because only the program shows which inputs are tables.

    `joined` has the inputs from which the program computes a table that a join reads, such as an aggregate.
    """

    partition_counts: Mapping[str, int]
    tables: Collection[str] | None
    joined: Collection[str] = ()
    of_state: StateInputs


@dataclass(frozen=True, slots=True, kw_only=True)
class Rewind:
    offsets: dict[TopicPartition, int]
    missing_input: list[str]
    notes: list[str]


async def plan_rewind(admin: AdminClient, options: argparse.Namespace, application_id: str, inputs: Inputs) -> Rewind:
    """A table's input is read from its start whatever the options are, because a join would miss the rows that it skips."""
    finder = OffsetFinder(admin.requester, options.timeout / 1_000, IsolationLevel.READ_UNCOMMITTED)

    async def offsets_at(where: Position, topics: Collection[str]) -> dict[TopicPartition, int]:
        partitions = [TopicPartition(name, index) for name in sorted(topics) for index in range(inputs.partition_counts[name])]
        return await finder.offsets(where, partitions, lambda warning: print(f"warning: {warning}", file=sys.stderr))

    tables = set(inputs.tables or ())
    selected = set(options.input_topic or inputs.partition_counts)
    starts = await offsets_at(BEGINNING, inputs.partition_counts)
    from_start = tables | selected if options.to == BEGINNING else tables
    offsets = {partition: start for partition, start in starts.items() if partition.topic in from_start}
    offsets |= await offsets_at(options.to, selected - from_start)
    skipping = {partition.topic for partition, start in starts.items() if partition not in offsets or offsets[partition] > start}
    if not options.accept_missing_input:
        _check_skipping(application_id, inputs, skipping)
    # A user who skips the records of a stream does not expect them in the state.
    replayed = tables if options.to.is_end else inputs.partition_counts.keys() - skipping
    replayed_starts = {partition: start for partition, start in starts.items() if partition.topic in replayed}
    overridden = tables - selected if options.to == BEGINNING else tables
    return Rewind(
        offsets=offsets,
        missing_input=await missing_input(admin, inputs.of_state, replayed_starts),
        notes=[f"{name} is a table's input, so the application reads it from the start" for name in sorted(overridden)],
    )


def _check_skipping(application_id: str, inputs: Inputs, skipping: set[str]) -> None:
    """Raise CommandFailed if a join may miss rows because these topics are not read from their start."""
    if inputs.tables is None and skipping:
        raise CommandFailed(
            f"cannot reset {application_id}: it would not read {', '.join(sorted(skipping))} from the start",
            why="the application id does not show which inputs are tables, and a join would miss a table's skipped rows",
            help_line=f"pass the program instead of its id, omit --to and --input-topic, or add {FLAG} if these topics are streams",
        )
    if joined := skipping.intersection(inputs.joined):
        raise CommandFailed(
            f"cannot reset {application_id}: it would not read {', '.join(sorted(joined))} from the start",
            why="a join reads a table that is computed from these records, and would miss its rows",
            help_line=f"omit --to and --input-topic to compute the whole table, or add {FLAG} to join without the skipped records",
        )


def joined_inputs(comparison: Comparison) -> set[str]:
    """The inputs of the tables whose stores another operator reads."""
    from odradek.streams.processors.tables import TableOperator
    from odradek.streams.topology.nodes import ProcessorNode

    owned, read = set(), set()
    for node in comparison.topology.nodes.values():
        if isinstance(node, ProcessorNode):
            store = node.operator.store if isinstance(node.operator, TableOperator) else None
            own_names = set() if store is None else {store.name}
            owned |= own_names
            read |= set(node.stores) - own_names
    joined = owned & read
    return comparison.deployed.topics_of([source for holder in comparison.holders if holder.name in joined for source in holder.inputs])
