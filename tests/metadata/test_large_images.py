"""Images with many topics: changes copy little, and snapshots load into shared objects."""

import random
import tracemalloc
from itertools import product

import pytest

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import Uuid
from odradek.config.resource_type import ResourceType
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import DIRECTORY_IDS_SINCE, METADATA_VERSION_LATEST, record_version
from odradek.metadata.image import EMPTY_IMAGE
from odradek.metadata.layered_map import LayeredMap, updated
from odradek.metadata.record_codec import decode_metadata_record, decode_metadata_records, encode_metadata_record, encode_metadata_records
from odradek.metadata.snapshot_encoding import encode_image
from odradek.metadata.snapshot_replay import SnapshotReplay
from odradek.protocol.internal_records.metadata import (
    ConfigRecord,
    FeatureLevelRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RegisterBrokerRecord,
    TopicRecord,
)

TOPIC = TopicRecord(name="orders", topic_id=Uuid(b"t" * 16))


def test_layered_map_equals_a_dict_with_the_same_history_and_old_versions_never_change():
    rng = random.Random(1)
    expected = dict.fromkeys(range(700), 0)
    actual, versions = dict(expected), []
    keys = [*range(20), *range(695, 715)]
    for step in range(400):
        removed, changed = rng.choices(keys, k=rng.randrange(3)), dict.fromkeys(rng.sample(keys, rng.randrange(3)), step)
        expected = {key: value for key, value in expected.items() if key not in removed} | changed
        actual = updated(actual, changed, removed)
        versions.append((actual, expected))
    assert {type(actual) for actual, _ in versions} == {dict, LayeredMap}
    for actual, expected in versions:
        assert (list(actual), list(actual.values()), len(actual)) == (list(expected), list(expected.values()), len(expected))
        assert actual == expected
        assert [(key in actual, actual.get(key)) for key in keys] == [(key in expected, expected.get(key)) for key in keys]
        assert frozenset(keys) & actual.keys() == frozenset(keys) & expected.keys()


def with_topics(image, numbers):
    delta = MetadataDelta(image)
    for number in numbers:
        delta.replay(TopicRecord(name=f"t{number}", topic_id=Uuid(number.to_bytes(16))))
        delta.replay(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name=f"t{number}", name="retention.ms", value="1"))
    return delta.apply(0, 0)


def test_creating_a_topic_does_not_copy_all_topics():
    images = [with_topics(EMPTY_IMAGE, range(10_000))]
    tracemalloc.start()
    try:
        for number in range(10_000, 10_020):
            images.append(with_topics(images[-1], [number]))
        size, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    # One copy of one of the three indexes takes over 200 kB.
    assert size < 200_000
    assert len(images[-1].topics.by_name) == 10_020


def loaded(values):
    delta = MetadataDelta(EMPTY_IMAGE)
    SnapshotReplay(delta).feed(values)
    return delta.apply(0, 0)


def replayed(values):
    delta = MetadataDelta(EMPTY_IMAGE)
    for value in values:
        delta.replay(decode_metadata_record(value))
    return delta.apply(0, 0)


def random_partition(rng, version):
    replicas = rng.sample(range(300), rng.choice([0, 1, 2, 3, 3, 3, 3, 126, 127]))
    removing, adding, recovering, eligible = ([1] if rng.random() < 0.1 else [] for _ in range(4))
    record = PartitionRecord(
        partition_id=rng.randrange(100_000),
        topic_id=TOPIC.topic_id,
        replicas=replicas,
        isr=replicas[: rng.randrange(5)],
        removing_replicas=removing,
        adding_replicas=adding,
        leader=rng.randrange(-1, 3),
        leader_recovery_state=len(recovering),
        leader_epoch=rng.randrange(2**31),
        partition_epoch=rng.randrange(2**31),
        directories=[Uuid(replica.to_bytes(16)) for replica in replicas] if version >= 1 and rng.random() < 0.9 else [],
        eligible_leader_replicas=eligible if version >= 2 and eligible else None,
    )
    value = bytearray([1, PartitionRecord.API_KEY, version])
    record.encode(value, version)
    return bytes(value)


def test_snapshot_loads_as_the_generated_codec_reads_it():
    rng = random.Random(1)
    versions = range(PartitionRecord.VERSION_MAX + 1)
    values = [encode_metadata_record(TOPIC, METADATA_VERSION_LATEST), *(random_partition(rng, rng.choice(versions)) for _ in range(1_000))]
    assert loaded(values) == replayed(values)


def usual_partition(index):
    directories = [Uuid(b"a" * 16), Uuid(b"b" * 16)]
    record = PartitionRecord(index, TOPIC.topic_id, replicas=[1, 2], isr=[1, 2], leader=1, leader_epoch=index, directories=directories)
    return encode_metadata_record(record, METADATA_VERSION_LATEST)


def test_partitions_of_a_snapshot_share_their_equal_parts():
    image = loaded([encode_metadata_record(TOPIC, METADATA_VERSION_LATEST), usual_partition(0), usual_partition(1)])
    first, second = image.topics.by_name["orders"].partitions.values()
    assert first.replicas is second.replicas is second.isr
    assert first.directories is second.directories


def test_truncated_partition_record_is_corrupt():
    value = usual_partition(0)
    for size in range(len(value)):
        with pytest.raises(CorruptRecords):
            loaded([encode_metadata_record(TOPIC, METADATA_VERSION_LATEST), value[:size]])


def test_partition_is_written_without_directories_before_the_metadata_version_has_them():
    record = decode_metadata_record(usual_partition(0))
    old = decode_metadata_record(encode_metadata_record(record, DIRECTORY_IDS_SINCE - 1))
    assert (old.replicas, old.directories) == ([1, 2], [])
    assert len(record.directories) == 2


@pytest.mark.parametrize("metadata_version", [DIRECTORY_IDS_SINCE - 1, DIRECTORY_IDS_SINCE, METADATA_VERSION_LATEST])
def test_snapshot_is_written_as_the_generated_codec_writes_it(metadata_version):
    rng = random.Random(1)
    version = record_version(PartitionRecord.NAME, metadata_version)
    records = [
        FeatureLevelRecord("metadata.version", metadata_version),
        RegisterBrokerRecord(broker_id=1),
        TOPIC,
        ConfigRecord(resource_type=ResourceType.TOPIC, resource_name=TOPIC.name, name="retention.ms", value="1"),
    ]
    values = [encode_metadata_record(record, metadata_version) for record in records]
    image = loaded([*values, *(random_partition(rng, version) for _ in range(300))])
    expected = [encode_metadata_record(record, metadata_version) for record in image.records()]

    assert list(encode_image(image)) == expected
    assert list(encode_metadata_records(image.records(), metadata_version)) == expected


@pytest.mark.parametrize("metadata_version", [DIRECTORY_IDS_SINCE - 1, DIRECTORY_IDS_SINCE, METADATA_VERSION_LATEST])
def test_changes_are_written_as_the_generated_codec_writes_them(metadata_version):
    has_elr = metadata_version == METADATA_VERSION_LATEST
    changes = 2 * list(product([None, [], [1, 70_000], list(range(40))], [-2, -1, 0, 300], [None, [3] if has_elr else None]))
    records = [
        PartitionChangeRecord(index, Uuid(bytes([index]) * 16), isr, leader, last_known_elr=last_known)
        for index, (isr, leader, last_known) in enumerate(changes)
    ]
    values = list(encode_metadata_records(records, metadata_version))

    assert values == [encode_metadata_record(record, metadata_version) for record in records]
    assert decode_metadata_records(values) == records
