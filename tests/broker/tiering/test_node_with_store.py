"""A whole node with remote storage: settings, the metadata topic over the wire, and what is in the store in the end."""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import closing

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse, DeleteTopicState
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.broker.access.test_quotas_in_force import limit
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.raw_produce import batch_of, produce
from tests.support.wire_client import WireClient

STORE = "/store"
TIERED = {
    "remote.log.storage.system.enable": "true",
    "odradek.remote.store.url": f"file://{STORE}",
    "remote.log.manager.task.interval.ms": "100",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "3",
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
}
WAIT_S_MAX = 30.0


def create_topic(client: WireClient, name: str, configs: Mapping[str, str]) -> tuple[ErrorCode, str | None]:
    topic = CreatableTopic(
        name=name, num_partitions=1, replication_factor=1, configs=[CreatableTopicConfig(key, value) for key, value in configs.items()]
    )
    result = client.request(CreateTopicsRequest(topics=[topic], timeout_ms=10_000), CreateTopicsResponse, 7).topics[0]
    return ErrorCode(result.error_code), result.error_message


def now_ms() -> int:
    """Older records would expire at once."""
    return int(time.time() * 1_000)


def stored_logs(filesystem: MemoryFileSystem) -> list[str]:
    """The names of all stored batches."""
    topics = filesystem.list_directories(STORE)
    return sorted(name for topic in topics for name in filesystem.list_names(f"{STORE}/{topic}/0") if name.endswith(".log"))


def log_start(client: WireClient) -> int:
    """Of the only partition of `orders`."""
    topic = ListOffsetsTopic(name="orders", partitions=[ListOffsetsPartition(partition_index=0, timestamp=-2)])
    response = client.request(ListOffsetsRequest(replica_id=-1, topics=[topic]), ListOffsetsResponse, 9)
    return response.topics[0].partitions[0].offset


def test_segments_of_a_topic_come_to_the_store_and_leave_it_with_the_topic() -> None:
    """A restart in between: what was copied is known again, and is not copied twice."""
    filesystem = MemoryFileSystem()
    filesystem.make_directories(STORE)
    with NodeInProcess(TIERED, filesystem) as node, closing(node.client()) as client:
        assert create_topic(client, "orders", {"remote.storage.enable": "true", "internal.segment.bytes": "300"})[0] is ErrorCode.NONE
        for _ in range(4):
            assert produce(client, "orders", 0, batch_of([bytes(150)], timestamp_ms=now_ms())).error_code == ErrorCode.NONE
        wait_until(lambda: len(stored_logs(filesystem)) == 3)
    # The node may have stopped before it recorded the end of the last copy, which is then repeated.
    before = stored_logs(filesystem)[:-1]

    with NodeInProcess(TIERED, filesystem) as node, closing(node.client()) as client:
        produce(client, "orders", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))
        wait_until(lambda: len(stored_logs(filesystem)) == 4)
        assert set(before) < set(stored_logs(filesystem))

        deleted = client.request(
            DeleteTopicsRequest(topics=[DeleteTopicState(name="orders")], timeout_ms=10_000), DeleteTopicsResponse, 6
        ).responses[0]
        assert deleted.error_code == ErrorCode.NONE
        wait_until(lambda: stored_logs(filesystem) == [])


def test_default_quotas_do_not_throttle_the_remote_log_metadata() -> None:
    """Each copy writes two records and reads them back. At one byte per second, that would take minutes."""
    filesystem = MemoryFileSystem()
    filesystem.make_directories(STORE)
    with NodeInProcess(TIERED, filesystem) as node, closing(node.client()) as client:
        assert create_topic(client, "orders", {"remote.storage.enable": "true", "internal.segment.bytes": "300"})[0] is ErrorCode.NONE
        limit(client, "producer_byte_rate", 1e9, name="wire-client")
        for key in ("producer_byte_rate", "consumer_byte_rate"):
            limit(client, key, 1.0)

        for _ in range(6):
            assert produce(client, "orders", 0, batch_of([bytes(150)], timestamp_ms=now_ms())).error_code == ErrorCode.NONE

        wait_until(lambda: len(stored_logs(filesystem)) == 5, "five copied segments", timeout_s=WAIT_S_MAX)
        assert len({name[:20] for name in stored_logs(filesystem)}) == 5


def test_topic_has_remote_storage_only_where_the_cluster_has() -> None:
    with NodeInProcess() as node, closing(node.client()) as client:
        code, message = create_topic(client, "orders", {"remote.storage.enable": "true"})

    assert code is ErrorCode.INVALID_CONFIG
    assert message is not None
    assert message.startswith("Tiered Storage functionality is disabled in the broker.")


def test_node_without_the_library_for_its_store_says_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(__import__("sys").modules, "obstore.store", None)

    with pytest.raises(StartRefused, match=r"install .*obstore"):
        NodeInProcess(TIERED | {"odradek.remote.store.url": "s3://archive"}).__enter__()


def test_node_does_not_start_without_the_store_of_its_topics() -> None:
    filesystem = MemoryFileSystem()
    filesystem.make_directories(STORE)
    tiered = {**TIERED, "log.initial.task.delay.ms": "0", "log.retention.check.interval.ms": "100"}
    with NodeInProcess(tiered, filesystem) as node, closing(node.client()) as client:
        configs = {"remote.storage.enable": "true", "internal.segment.bytes": "300", "local.retention.bytes": "1"}
        assert create_topic(client, "orders", configs)[0] is ErrorCode.NONE
        for _ in range(4):
            produce(client, "orders", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))
        wait_until(lambda: not filesystem.exists(f"/data/orders-0/{2:020}.log"))

    with pytest.raises(StartRefused, match=r"remote\.storage\.enable=true: orders"):
        NodeInProcess({}, filesystem).__enter__()

    with NodeInProcess(tiered, filesystem) as node, closing(node.client()) as client:
        assert log_start(client) == 0


def test_partitions_cannot_be_added_to_the_remote_log_metadata_topic() -> None:
    with NodeInProcess() as node, closing(node.client()) as client:
        assert create_topic(client, "__remote_log_metadata", {})[0] is ErrorCode.NONE
        request = CreatePartitionsRequest(topics=[CreatePartitionsTopic("__remote_log_metadata", 50, None)], timeout_ms=10_000)

        assert client.request(request, CreatePartitionsResponse, 3).results[0].error_code == ErrorCode.INVALID_REQUEST
