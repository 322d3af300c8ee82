"""Bugs of tiered storage that the simulator has to find, planted as those in `planted_bugs`: each for as long as a `with` lasts."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from unittest.mock import patch

from odradek.broker.tiering import tiered_storage as schedule_module
from odradek.broker.tiering.tiered_storage import TieredStorage
from odradek.buckets import bucket_store as store_module
from odradek.buckets.bucket_store import BucketStore
from odradek.buckets.object_names import LOG
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import SegmentFiles, StoreUnavailable
from tests.simulator.cluster_simulation import simulate_cluster, tiered_plan_of
from tests.simulator.record_simulation import Outcome
from tests.system.simulation.planted_moments import Plant, Scenario

SECONDS = 5


def of_a_failing_store(seed: int) -> Outcome:
    """Topics with remote storage, in a store that is in trouble half of the time."""
    return simulate_cluster(seed, tiered_plan_of(seed, SECONDS))


@contextmanager
def segments_go_without_a_copy() -> Iterator[None]:
    """What is committed may leave the local disk, whether the store has it or not."""
    with patch.object(schedule_module, "copied_offset", lambda remote, epochs, start_offset, end_offset: end_offset - 1):
        yield


@contextmanager
def refused_copies_count_as_done() -> Iterator[None]:
    """An upload of which nobody knows how it ended is taken for a finished one."""
    copy = BucketStore.copy

    def copy_somehow(store: BucketStore, segment: RemoteSegment, files: SegmentFiles) -> None:
        with suppress(StoreUnavailable):
            copy(store, segment, files)

    with patch.object(BucketStore, "copy", copy_somehow):
        yield


@contextmanager
def only_batches_are_deleted() -> Iterator[None]:
    """The indexes of segments that go stay in the store."""
    with patch.object(store_module, "SUFFIXES", (LOG,)):
        yield


@contextmanager
def stopping_nodes_begin_copies() -> Iterator[None]:
    """What a node begins after it was asked to stop, nobody ends."""
    close: Callable[[TieredStorage], None] = TieredStorage.close

    def close_and_go_on(tiered: TieredStorage) -> None:
        close(tiered)
        tiered._is_closed = False

    with patch.object(TieredStorage, "close", close_and_go_on):
        yield


PLANTED_TIERING_BUGS: Mapping[Plant, Scenario] = dict.fromkeys(
    (segments_go_without_a_copy, refused_copies_count_as_done, only_batches_are_deleted, stopping_nodes_begin_copies), of_a_failing_store
)
