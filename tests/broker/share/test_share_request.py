"""The parsers of ShareFetch and ShareAcknowledge agree with the generated codec."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.base.errors import ProtocolViolation
from odradek.broker.share.request import read_share_acknowledge, read_share_fetch
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.wire.frame_cursor import FrameCursor

INT8, INT32, INT64 = (st.integers(-(1 << bits), (1 << bits) - 1) for bits in (7, 31, 63))
TOPIC_IDS = st.sampled_from([b"\x01" * 16, b"\xff" * 16])
MEMBER = {"group_id": st.none() | st.text(max_size=5), "member_id": st.none() | st.text(max_size=5), "share_session_epoch": INT32}
LIMITS = dict.fromkeys(("max_wait_ms", "min_bytes", "max_bytes", "max_records", "batch_size"), INT32)


def topics(topic_type, partition_type, batch_type):
    batches = st.lists(st.builds(batch_type, INT64, INT64, st.lists(INT8, max_size=40), st.booleans()), max_size=3)
    partitions = st.lists(st.builds(partition_type, st.integers(-1, 2), batches), max_size=3)
    return st.lists(st.builds(topic_type, TOPIC_IDS, partitions), max_size=3)


def batches_by_partition(listed):
    return [
        (name, [(it.first_offset, it.last_offset, it.acknowledge_types, it.is_unseen) for it in batches])
        for name, batches in listed.items()
    ]


def parsed_alike(read, request, version, fields):
    encoded = bytearray()
    request.encode(encoded, version)
    frame = bytes(encoded)
    parsed = read(FrameCursor(frame, 0, len(frame)), version)

    assert {name: getattr(parsed, name) for name in fields} == fields
    listed = {(topic.topic_id, it.partition_index): it.acknowledgement_batches for topic in request.topics for it in topic.partitions}
    assert batches_by_partition(parsed.listed) == batches_by_partition(listed)
    for end in range(0, len(frame), 7):
        with pytest.raises(ProtocolViolation):
            read(FrameCursor(frame, 0, end), version)
    return parsed


@pytest.mark.parametrize("version", range(share_fetch.ShareFetchRequest.VERSION_MIN, share_fetch.ShareFetchRequest.VERSION_MAX + 1))
@given(data=st.data())
def test_share_fetch_is_parsed_as_by_the_codec(version, data):
    newer = {"share_acquire_mode": INT8, "is_renew_ack": st.booleans()} if version >= 2 else {}
    fields = data.draw(st.fixed_dictionaries(MEMBER | LIMITS | newer | {"has_extensions": st.booleans()}))
    listed = data.draw(topics(share_fetch.FetchTopic, share_fetch.FetchPartition, share_fetch.AcknowledgementBatch))
    forgotten = data.draw(st.lists(st.builds(share_fetch.ForgottenTopic, TOPIC_IDS, st.lists(INT32, max_size=3)), max_size=2))
    request = share_fetch.ShareFetchRequest(**fields, topics=listed, forgotten_topics_data=forgotten)

    parsed = parsed_alike(read_share_fetch, request, version, fields)

    assert parsed.forgotten == [(topic.topic_id, index) for topic in forgotten for index in topic.partitions]


@pytest.mark.parametrize("version", range(1, share_acknowledge.ShareAcknowledgeRequest.VERSION_MAX + 1))
@given(data=st.data())
def test_share_acknowledge_is_parsed_as_by_the_codec(version, data):
    fields = data.draw(st.fixed_dictionaries(MEMBER | ({"is_renew_ack": st.booleans()} if version >= 2 else {})))
    listed = data.draw(
        topics(share_acknowledge.AcknowledgeTopic, share_acknowledge.AcknowledgePartition, share_acknowledge.AcknowledgementBatch)
    )

    parsed_alike(read_share_acknowledge, share_acknowledge.ShareAcknowledgeRequest(**fields, topics=listed), version, fields)
