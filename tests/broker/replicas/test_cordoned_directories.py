"""Cordoned log directories (KIP-1066): what is in them stays and is served, and nothing new comes."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopic,
)
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from tests.broker.replicas.test_failed_directory import TWO, partitions_by_directory
from tests.broker.sick_node import SickNode, run_scenario
from tests.support.node_in_process import NodeInProcess
from tests.support.odradek_node import free_port
from tests.support.wire_client import WireClient

CORDONED = "cordoned.log.dirs"
SET, DELETE = 0, 1


async def cordon(node: SickNode, value: str | None) -> int:
    """Set what is cordoned on the broker, None for nothing; the error code."""
    change = AlterableConfig(name=CORDONED, config_operation=DELETE if value is None else SET, value=value)
    resource = AlterConfigsResource(resource_type=ResourceType.BROKER, resource_name="1", configs=[change])
    response = await node.ask(IncrementalAlterConfigsRequest(resources=[resource]), IncrementalAlterConfigsResponse, 1)
    return response.responses[0].error_code


async def cordoned(node: SickNode) -> dict[str, bool]:
    return {path: result.is_cordoned for path, result in (await node.directories()).items()}


def test_new_partitions_avoid_a_cordoned_directory_and_old_ones_are_served() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("before", partitions=4)
        assert await cordon(node, "/other") == 0
        assert await cordoned(node) == {"/data": False, "/other": True}
        await node.create("after", partitions=4)
        assert await partitions_by_directory(node, "after") == {"/data": [0, 1, 2, 3], "/other": []}
        assert [len(indexes) for indexes in (await partitions_by_directory(node, "before")).values()] == [2, 2]
        for index in range(4):
            assert await node.produce("before", b"x", index=index) == (0, 0)

        assert await cordon(node, None) == 0
        assert await cordoned(node) == {"/data": False, "/other": False}
        await node.create("last", partitions=4)
        assert (await partitions_by_directory(node, "last"))["/other"] == [0, 1, 2, 3]

    run_scenario(scenario, log_dirs=TWO)


def test_topic_is_refused_when_every_directory_is_cordoned_and_taken_as_soon_as_one_is_not() -> None:
    async def scenario(node: SickNode) -> None:
        assert await cordon(node, "*") == 0
        assert await cordoned(node) == {"/data": True, "/other": True}

        async def is_refused() -> bool:
            return await node.create("refused") == ErrorCode.INVALID_REPLICATION_FACTOR

        await node.until(is_refused)
        topic = CreatableTopic(name="refused", num_partitions=1, replication_factor=1)
        response = await node.ask(CreateTopicsRequest(topics=[topic]), CreateTopicsResponse, 7)
        assert response.topics[0].error_message == (
            "Unable to replicate the partition 1 time(s): All brokers are currently fenced, or have all their log directories cordoned."
        )
        assert await cordon(node, "/data") == 0

        async def is_taken() -> bool:
            return await node.create("taken") == 0

        await node.until(is_taken)
        assert (await partitions_by_directory(node, "taken"))["/other"] == [0]

    run_scenario(scenario, log_dirs=TWO)


def test_cordon_holds_from_the_start_and_a_directory_that_is_none_is_refused() -> None:
    async def scenario(node: SickNode) -> None:
        assert await cordoned(node) == {"/data": True, "/other": False}
        await node.create("orders", partitions=3)
        assert (await partitions_by_directory(node, "orders"))["/other"] == [0, 1, 2]
        assert await cordon(node, "/elsewhere") == ErrorCode.INVALID_REQUEST
        assert await cordoned(node) == {"/data": True, "/other": False}
        await node.node.stop()
        await node.restart()
        assert await cordoned(node) == {"/data": True, "/other": False}

    run_scenario(scenario, log_dirs=TWO, cordoned_log_dirs="/data")


def test_replica_moves_out_of_a_cordoned_directory_but_not_into_one():
    async def scenario(node):
        await node.create("orders", partitions=2)
        held = await partitions_by_directory(node, "orders")
        assert await cordon(node, "/other") == 0

        for source, target, code in (("/data", "/other", ErrorCode.INVALID_REPLICA_ASSIGNMENT), ("/other", "/data", ErrorCode.NONE)):
            request = AlterReplicaLogDirsRequest([AlterReplicaLogDir(target, [AlterReplicaLogDirTopic("orders", held[source])])])
            assert (await node.ask(request, AlterReplicaLogDirsResponse, 2)).results[0].partitions[0].error_code == code

    run_scenario(scenario, log_dirs=TWO)


def test_request_to_the_controller_can_only_uncordon():
    def change(client, value):
        config = AlterableConfig(CORDONED, DELETE if value is None else SET, value)
        request = IncrementalAlterConfigsRequest([AlterConfigsResource(ResourceType.BROKER, "1", [config])])
        return client.request(request, IncrementalAlterConfigsResponse, 1).responses[0].error_code

    port = free_port()
    with NodeInProcess({"listeners": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}"}) as node:
        broker, controller = node.client(), WireClient("127.0.0.1", port)

        codes = [change(controller, "*"), change(broker, "*"), change(controller, "*"), change(controller, None), change(controller, "*")]

        broker.close()
        controller.close()
    assert codes == [ErrorCode.INVALID_CONFIG, 0, 0, 0, ErrorCode.INVALID_CONFIG]
