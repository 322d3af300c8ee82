"""A restored or forked cluster deletes its own uploads, and those of its original only after a claim."""

import pytest

from odradek.base.restored_history import EPOCH_JUMP_MIN
from odradek.buckets.object_names import claim_name, owner_of
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.controller.new_history import new_history_records, raised_epoch_records
from odradek.metadata.restore_generation import generation_record
from odradek.metadata.standby_state import StandbyState
from tests.broker.tiering.small_tiering import CLUSTER_ID, INTERVAL_MS, TOPIC, SmallTiering

GENERATION = 60 * EPOCH_JUMP_MIN


@pytest.fixture
def tiering():
    """Offset 0 is in the store."""
    small = SmallTiering(configuration=LogConfiguration(remote_storage_enable=True, retention_ms=-1))
    upload(small)
    yield small
    small.close()


def upload(tiering):
    tiering.add_segment(b"value")
    tiering.run_for(2 * INTERVAL_MS)


def restore(tiering, generation=GENERATION):
    tiering.node.replay(*new_history_records(tiering.node.image, generation))


def promote(tiering, generation):
    tiering.node.replay(StandbyState(generation=generation).record(), *raised_epoch_records(tiering.node.image, generation))


def truncate(tiering):
    partition = tiering.node.partition(TOPIC)
    partition.delete_records_before(partition.log.high_watermark)


def delete_topic(tiering):
    tiering.node.delete_topic(tiering.topic_id)


def disable_tiering(tiering):
    tiering.node.log_configuration_by_topic[TOPIC] = LogConfiguration()
    tiering.set_remote_storage(is_enabled=False)


def stored_offsets(tiering):
    tiering.run_for(3 * INTERVAL_MS)
    return sorted({owner.start_offset for name in tiering.bucket.content if (owner := owner_of(name))})


@pytest.mark.parametrize("delete", [truncate, delete_topic, disable_tiering])
def test_copy_keeps_the_segments_of_its_original_until_it_claims_them(tiering, delete, caplog):
    restore(tiering)
    upload(tiering)

    delete(tiering)

    assert stored_offsets(tiering) == [0]
    assert tiering.remote.start_offset is None
    assert caplog.text.count("from before a restore or a fork are kept") == 1
    tiering.tiered.store.write_claim(CLUSTER_ID, GENERATION)
    assert stored_offsets(tiering) == []
    assert tiering.remote.segments() == []


@pytest.mark.parametrize(
    ("cluster_id", "text"),
    [("other", b"%d" % GENERATION), (CLUSTER_ID, b"%d" % (GENERATION - 1)), (CLUSTER_ID, b"%d" % (GENERATION + 1)), (CLUSTER_ID, b"\xff")],
    ids=["another cluster", "an earlier copy", "a later copy", "damaged"],
)
def test_claim_of_another_history_does_not_count(tiering, cluster_id, text):
    restore(tiering)
    tiering.bucket.content[claim_name(cluster_id)] = text

    truncate(tiering)

    assert stored_offsets(tiering) == [0]


def test_promotion_keeps_the_ownership_and_the_claim(tiering):
    restore(tiering)
    upload(tiering)
    tiering.tiered.store.write_claim(CLUSTER_ID, GENERATION)
    promote(tiering, GENERATION + 1_000)

    truncate(tiering)

    assert stored_offsets(tiering) == []


def test_promoted_standby_needs_no_claim(tiering):
    promote(tiering, GENERATION)

    truncate(tiering)

    assert stored_offsets(tiering) == []


def test_nothing_is_deleted_while_the_leader_epochs_are_being_raised(tiering):
    tiering.node.replay(generation_record(GENERATION))

    truncate(tiering)

    assert stored_offsets(tiering) == [0]


def test_cluster_that_started_tiering_after_its_restore_needs_no_claim(tiering):
    generation, *_, producer_ids = new_history_records(tiering.node.image, GENERATION)
    # Topics that are created after a restore start at leader epoch 0.
    tiering.node.replay(generation, producer_ids)

    truncate(tiering)

    assert stored_offsets(tiering) == []
