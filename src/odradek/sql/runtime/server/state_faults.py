"""Commits the faults of a persistent query's state with its offsets, so that they outlast restarts and reach the other servers.

They also outlast CREATE OR REPLACE, which keeps the state.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final, final

from odradek.client import ConsumerRecord
from odradek.services.core.offset_values import value_name
from odradek.streams.runtime.batch_scans import keys_fit
from odradek.streams.runtime.fault_log import StateFault
from odradek.streams.topology.key_partitioners import KEY_PARTITIONERS
from odradek.streams.topology.keyed_inputs import keyed_inputs, source_label
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.topology import Topology

RECOMPUTE: Final = "To compute its result again, drop it with DELETE TOPIC, and create it with 'auto.offset.reset' = 'earliest'."
_PROBLEMS: Final[dict[StateFault, str]] = {
    "repeated": "records were processed again after a failure, because the query does not run exactly once",
    "expired": "open windows may have expired from a changelog while the query was stopped",
    "lost": "results include records that a source topic has lost",
}


@final
class StateFaultLog:
    """Adds its marks to `offset_values`. The keys of inputs that meet are a fault only if no single partitioner explains them all."""

    def __init__(self, topology: Topology, offset_values: dict[str, int]) -> None:
        self._values = offset_values
        self._groups = {source.name: group for group in keyed_inputs(topology) for source in group.inputs}

    def note(self, fault: StateFault) -> None:
        self._values[_fault_name(fault)] = 1

    def note_keys(self, source: SourceNode, records: Sequence[ConsumerRecord], partition_count: int) -> None:
        if not records:
            return
        group = self._groups.get(source.name)
        topic = source_label(source) if group is None else group.labels[0]
        # The query's own repartition topics place their keys with the declared partitioner.
        needs_declared = group is None or bool(group.writers)
        suffix_bytes, partition = source.key_serde.window_suffix_bytes, records[0].partition
        for name, partitioner in KEY_PARTITIONERS.items():
            if (mark := _unfit_name(name, topic)) in self._values:
                continue
            is_possible = partitioner is source.partitioner or not needs_declared
            if not (is_possible and keys_fit(list(records), suffix_bytes, partitioner, partition_count, partition)):
                self._values[mark] = 1


def state_faults(topics: Iterable[str], marks: Collection[str]) -> list[str]:
    """`topics` are the query's inputs, and `marks` are the names of the values of all its tasks."""
    problems = [problem for fault, problem in _PROBLEMS.items() if _fault_name(fault) in marks]
    unfit = sorted({topic for topic in topics if all(_unfit_name(name, topic) in marks for name in KEY_PARTITIONERS)})
    problems += [f"a key of {topic} or of a joined topic is in an unexpected partition, so the query can miss it" for topic in unfit]
    return [f"{problem}. {RECOMPUTE}" for problem in problems]


def _fault_name(fault: StateFault) -> str:
    return f"sql:state-{fault}"


def _unfit_name(partitioner: str, topic: str) -> str:
    return value_name(f"sql:not-{partitioner}", topic)
