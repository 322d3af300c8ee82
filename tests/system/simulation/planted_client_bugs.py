"""Bugs of `odradek.client` that the simulator has to find, planted as those in `planted_bugs`: each for as long as a `with` lasts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from unittest.mock import patch

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.core.positions import Positions
from odradek.client.errors import ClientError
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.records.builder import NO_SEQUENCE
from tests.simulator.client_simulation import simulate_application, simulate_client
from tests.simulator.cluster_faults import ClusterFaultBudget, ClusterFaultKind
from tests.simulator.cluster_simulation import ClusterPlan
from tests.simulator.fault_schedule import FaultKind
from tests.simulator.record_simulation import Outcome
from tests.system.simulation.planted_moments import Plant, Scenario

SECONDS = 4
OF_CONNECTIONS = ClusterFaultBudget(((ClusterFaultKind.LOST_CONNECTIONS, 3), (FaultKind.PROCESS_CRASH, 1)), pause_ms_max=200)


def of_lost_connections(seed: int) -> Outcome:
    """Responses get lost, and now and then a leader."""
    return simulate_client(seed, ClusterPlan(seconds=SECONDS, budget=OF_CONNECTIONS))


@contextmanager
def batches_are_numbered_anew_when_they_are_tried_again() -> Iterator[None]:
    """A leader that has the batch already does not know it again."""
    again = Accumulator.again

    def again_as_new(one: Accumulator, batch: PendingBatch, now_ms: int, backoff_ms: int, error: ClientError) -> None:
        again(one, batch, now_ms, backoff_ms, error)
        queue = one._queues[batch.partition]
        if batch in queue.waiting and not queue.in_flight:
            one.needs_new_epoch = True
            batch.base_sequence = NO_SEQUENCE

    with patch.object(Accumulator, "again", again_as_new):
        yield


@contextmanager
def offsets_are_committed_before_records_are_handed_out() -> Iterator[None]:
    """What was fetched counts as read: whoever takes the partition over goes on behind it."""

    def fetched(positions: Positions) -> dict[TopicPartition, OffsetAndMetadata]:
        return {partition: OffsetAndMetadata(state.fetch_offset) for partition, state in positions.items() if state.has_position}

    with patch.object(Positions, "offsets", fetched):
        yield


def of_misbehaving_applications(seed: int) -> Outcome:
    """The applications cause most of the trouble."""
    budget = ClusterFaultBudget(((ClusterFaultKind.LOST_CONNECTIONS, 1),), pause_ms_max=200)
    return simulate_application(seed, ClusterPlan(seconds=2 * SECONDS, budget=budget))


@contextmanager
def records_whose_processing_raised_are_committed() -> Iterator[None]:
    """An exception that leaves the consumer's block does not move the positions back."""
    with patch.object(Positions, "rewind", lambda positions: None):
        yield


PLANTED_CLIENT_BUGS: Mapping[Plant, Scenario] = {
    batches_are_numbered_anew_when_they_are_tried_again: of_lost_connections,
    offsets_are_committed_before_records_are_handed_out: of_lost_connections,
    records_whose_processing_raised_are_committed: of_misbehaving_applications,
}
