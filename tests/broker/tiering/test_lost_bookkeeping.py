"""The remote history survives when leader epochs or remote log metadata are lost, late, or ambiguous."""

import random
from itertools import permutations

import pytest

from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.metadata.image import EMPTY_IMAGE
from odradek.storage.directories.log_removal import is_file_of_log
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.tiered.expiration import ABANDONED_COPY_MS, Expiry, expire
from odradek.storage.tiered.lineage import copied_offset
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC
from odradek.storage.tiered.reconciliation import LogStart, find_log_start, lost_epochs
from odradek.storage.tiered.remote_log import RemoteLog
from tests.broker.tiering.test_recorded_deletions import TIERED
from tests.storage.building import LOG_PATH, START_MS, Shelf, batch
from tests.storage.tiered.segments import bring_to, remote_log, remote_segment
from tests.storage.tiered.test_expiration import NOW_MS, found, log_state


def log_start_of(log, remote):
    return find_log_start(remote, log.leader_epochs, log.log_start_offset, log.local_log_start_offset)


def test_rebuilt_leader_epochs_do_not_move_the_log_start_when_the_metadata_is_lost_too():
    shelf = Shelf(TIERED)
    for epoch in range(3):
        shelf.log.append(batch("value"), epoch, START_MS)
        shelf.log.roll()
    shelf.log.remove_segments(list(shelf.log.segments)[:2])
    shelf.log.close()
    shelf.filesystem.write_bytes(f"{LOG_PATH}/{LEADER_EPOCH_CHECKPOINT}", b"", sync=True)

    # The second start finds the rebuilt checkpoint.
    for _ in range(2):
        shelf.open(was_clean=True).restore_leader_epochs([])
        assert log_start_of(shelf.log, RemoteLog()) == LogStart(recorded=0, readable=2)
        assert all(map(is_file_of_log, shelf.filesystem.list_names(LOG_PATH)))
        shelf.log.close()

    remote = remote_log(remote_segment(1, 0, 1, leader_epochs={0: 0, 1: 1}))
    log = shelf.open(was_clean=True)
    log.restore_leader_epochs(lost_epochs(remote, log.leader_epochs, 0, 2))
    log.close()

    assert log_start_of(shelf.open(was_clean=True), remote) == LogStart(0, 0)
    assert not shelf.log.leader_epochs.is_partial


def test_follower_does_not_take_its_leaders_rebuilt_epochs_for_the_log_start():
    log = Shelf(TIERED).log

    log.begin_behind_remote(200, 0, [EpochStart(3, 100)], [])

    assert log_start_of(log, remote_log(remote_segment(1, 100, 199, leader_epochs={3: 100}))) == LogStart(recorded=0, readable=100)


@pytest.mark.parametrize(
    "own",
    [
        [(0, 49, {0: 0}), (50, 149, {0: 50, 2: 100})],
        [(0, 99, {0: 0}), (100, 149, {2: 100})],
    ],
)
def test_restored_epochs_skip_a_leader_whose_records_a_second_unclean_election_discarded(own):
    discarded = remote_segment(9, 30, 129, leader_epochs={1: 30})
    kept = [remote_segment(number, start, end, leader_epochs=epochs) for number, (start, end, epochs) in enumerate(own)]
    epochs = LeaderEpochs(Shelf().filesystem, LOG_PATH, [EpochStart(2, 150)])

    assert lost_epochs(remote_log(discarded, *kept), epochs, 0, 150) == [EpochStart(0, 0), EpochStart(2, 100)]


def test_unfinished_copy_stays_until_other_segments_have_its_records():
    """The record of its completion may be lost or late, and the local segment already deleted."""
    remote = remote_log(remote_segment(1, 200, 299))
    bring_to(remote, remote_segment(2, 0, 199))

    assert found(expire(remote, log_state(), NOW_MS)) == (None, [])
    assert found(expire(remote, log_state(local_log_start_offset=200), ABANDONED_COPY_MS + 1)) == (None, [])
    assert found(expire(remote, log_state(), ABANDONED_COPY_MS + 1)) == (None, [(0, Expiry.NOT_FINISHED)])
    assert found(expire(remote, log_state(log_start_offset=200), NOW_MS)) == (None, [(0, Expiry.NOT_FINISHED)])


@pytest.mark.parametrize("order", list(permutations([(0, 199), (50, 120), (200, 299)])))
def test_late_copy_of_a_former_leader_hides_no_records(order):
    remote = remote_log(*(remote_segment(number, start, end) for number, (start, end) in enumerate(order)))

    assert all(remote.segment_at(0, offset) for offset in range(300))
    assert found(expire(remote, log_state(), NOW_MS)) == (None, [(50, Expiry.COVERED)])


def test_every_copied_offset_is_found_however_copies_overlap():
    for seed in range(300):
        rng = random.Random(seed)
        ranges = [sorted(rng.choices(range(20), k=2)) for _ in range(5)]
        remote = remote_log(*(remote_segment(number, start, end) for number, (start, end) in enumerate(ranges)))

        readable = {offset for offset in range(20) if remote.segment_at(0, offset)}

        assert readable == {offset for start, end in ranges for offset in range(start, end + 1)}, f"seed {seed}"


def test_remote_log_metadata_is_flushed_before_local_retention_relies_on_it():
    configuration = DynamicConfiguration(Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, {"node.id": "1", "write.caching": "true"}), 1)

    assert not configuration.log_configuration(REMOTE_LOG_METADATA_TOPIC, EMPTY_IMAGE).is_write_cached
    assert configuration.log_configuration("orders", EMPTY_IMAGE).is_write_cached


def test_copy_counts_although_compaction_left_the_first_offsets_without_an_epoch():
    """Otherwise the leader uploads the whole log again at every interval, and a follower never frees its disk."""
    epochs = [EpochStart(2, 57)]

    assert copied_offset(remote_log(remote_segment(1, 0, 99, leader_epochs={2: 57})), epochs, 0, 200) == 99
    assert copied_offset(remote_log(remote_segment(1, 50, 99, leader_epochs={2: 57})), epochs, 0, 200) == -1


def test_records_that_replace_truncated_ones_do_not_count_as_copied():
    log = Shelf(TIERED).log
    for _ in range(3):
        log.append(batch("value"), 0, START_MS)
    log.highest_remote_offset = 2

    log.truncate_to(1)

    assert log.highest_remote_offset == 0
