"""Quotas find a Fetch request's replica id and session epoch in every version."""

import pytest

from odradek.broker.access.fetch_fields import fetch_replica_id, fetch_session_epoch
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState
from odradek.wire.frame_cursor import FrameCursor


@pytest.mark.parametrize("version", range(FetchRequest.VERSION_MIN, FetchRequest.VERSION_MAX + 1))
@pytest.mark.parametrize("replica_id", [-1, 0, 7])
def test_fields_are_those_that_the_codec_has_written(version, replica_id):
    partitions = [FetchPartition(partition=index, replica_directory_id=bytes([index]) * 16, high_watermark=5) for index in range(3)]
    request = FetchRequest(cluster_id="tagged", session_id=4, session_epoch=6, topics=[FetchTopic("orders", b"\x01" * 16, partitions)] * 2)
    request.rack_id = "cellar"
    if version >= 7:
        request.forgotten_topics_data = [ForgottenTopic("payments", b"\x02" * 16, [1, 2, 3])]
    if version >= 15:
        request.replica_state = ReplicaState(replica_id=replica_id)
    else:
        request.replica_id = replica_id
    encoded = bytearray()
    request.encode(encoded, version)
    frame = bytes(encoded)

    assert fetch_replica_id(FrameCursor(frame, 0, len(frame)), version) == replica_id
    assert fetch_session_epoch(FrameCursor(frame, 0, len(frame)), version) == (6 if version >= 7 else -1)
