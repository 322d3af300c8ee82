"""Three combined nodes with small disks and default timeouts, and the requests that the tests of lasting faults send to them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from functools import partial

from odradek.base.error_codes import ErrorCode
from odradek.config.broker.own_settings import (
    LOG_DIR_RESERVE_BYTES,
    LOG_SCRUB_BYTES_PER_SECOND,
    METADATA_STALE_TIMEOUT_MS,
    UNREACHABLE_TIMEOUT_MS,
)
from odradek.config.resource_type import ResourceType
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.protocol.messages import (
    create_acls,
    create_topics,
    describe_configs,
    fetch,
    offset_commit,
    produce,
    sasl_authenticate,
    sasl_handshake,
)
from odradek.protocol.node_problems import PROBLEMS_KEY, decode_problems
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.promises import AllCheckers
from tests.simulator.clients.client import NoResponse, SimulatedClient
from tests.simulator.clients.cluster_client import ClusterView
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.machine.cluster import form_cluster
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.world import World

TOPIC = "orders"
NODE_IDS = (1, 2, 3)
# The automatic reserve is then 1 MiB.
DISK_BYTES = 8 << 20
TIMEOUT_MS = 1_000
PATIENCE_S = 90
RETRY_S = 0.2
# The only user who authenticates, on a separate listener. The nodes and all other clients are super users.
READER = "reader"
READER_PORT = 9094
TOPIC_RESOURCE, LITERAL, ALL_OPERATIONS, DENY = 2, 3, 2, 2
SETTINGS = {
    LOG_DIR_RESERVE_BYTES.name: str(LOG_DIR_RESERVE_BYTES.default),
    LOG_SCRUB_BYTES_PER_SECOND.name: str(LOG_SCRUB_BYTES_PER_SECOND.default),
    METADATA_STALE_TIMEOUT_MS.name: str(METADATA_STALE_TIMEOUT_MS.default),
    UNREACHABLE_TIMEOUT_MS.name: str(UNREACHABLE_TIMEOUT_MS.default),
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
    "listener.name.users.plain.sasl.jaas.config": f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{READER}="pw";',
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "offsets.topic.num.partitions": "1",
}


class SmallCluster:
    """A request method makes one attempt and returns whether it succeeded; `until` repeats it."""

    def __init__(self, world: World, settings: Mapping[str, str] | None = None, *, controllers_count: int = 0) -> None:
        self.world = world
        self.nodes = form_cluster(world, len(NODE_IDS), SETTINGS | dict(settings or {}), controllers_count=controllers_count)
        for node in self.nodes:
            node.disk.capacity_bytes = DISK_BYTES
        for node in map(self.node, NODE_IDS):
            node.configure({"listeners": f"{node.given_settings['listeners']},USERS://{node.name}:{READER_PORT}"})
        view = ClusterView({node_id: self.node(node_id).address for node_id in NODE_IDS})
        self.scene = ClusterScene(world.around, self.nodes[0], AllCheckers(()), nodes=self.nodes, view=view)
        self.admin = self.scene.client("admin", timeout_ms=3 * TIMEOUT_MS)

    @property
    def now_s(self) -> float:
        return self.world.around.loop.time()

    def node(self, node_id: int) -> SimulatedNode:
        return self.nodes[node_id - 1]

    def registration(self, index: int = 0) -> PartitionRegistration:
        return self.scene.newest_image().topics.partition(TOPIC, index)

    async def start(self, assignments: Sequence[Sequence[int]] = (NODE_IDS,), configs: Mapping[str, str] | None = None) -> None:
        """Start the nodes, and create the topic with one partition for each of `assignments`."""
        await asyncio.gather(*(node.start() for node in self.nodes))
        await self.create(TOPIC, assignments, configs)

    async def create(self, name: str, assignments: Sequence[Sequence[int]], configs: Mapping[str, str] | None = None) -> None:
        topic = create_topics.CreatableTopic(
            name=name,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[create_topics.CreatableReplicaAssignment(index, list(ids)) for index, ids in enumerate(assignments)],
            configs=[create_topics.CreatableTopicConfig(*item) for item in (configs or {}).items()],
        )

        async def exists() -> bool:
            response = await self.admin.request(create_topics.CreateTopicsRequest([topic]), create_topics.CreateTopicsResponse, 7)
            return response.topics[0].error_code in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS)

        await self.until(exists)

    async def until(self, attempt: Callable[[], Awaitable[bool]]) -> None:
        deadline_s = self.now_s + PATIENCE_S
        while not await succeeds(attempt()):
            if self.now_s > deadline_s:
                raise BrokenPromise("available", f"no success within {PATIENCE_S} s: {attempt}")
            self.admin.close()
            await asyncio.sleep(RETRY_S)

    async def write(self, client: SimulatedClient, value: bytes, index: int = 0, *, topic: str = TOPIC, key: bytes | None = None) -> bool:
        batch = encode_batch([Record(timestamp=self.scene.now_ms, key=key, value=value)])
        data = produce.TopicProduceData(name=topic, partition_data=[produce.PartitionProduceData(index=index, records=batch)])
        request = produce.ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=[data])
        response = await client.request(request, produce.ProduceResponse, 9)
        return response.responses[0].partition_responses[0].error_code == ErrorCode.NONE

    async def commit(self, client: SimulatedClient) -> bool:
        topic = offset_commit.OffsetCommitRequestTopic(name=TOPIC, partitions=[offset_commit.OffsetCommitRequestPartition()])
        request = offset_commit.OffsetCommitRequest(group_id="billing", topics=[topic])
        response = await client.request(request, offset_commit.OffsetCommitResponse, 8)
        return response.topics[0].partitions[0].error_code == ErrorCode.NONE

    async def revoke(self) -> bool:
        """Deny the reader all access to the topic."""
        acls = [create_acls.AclCreation(TOPIC_RESOURCE, TOPIC, LITERAL, f"User:{READER}", "*", ALL_OPERATIONS, DENY)]
        response = await self.admin.request(create_acls.CreateAclsRequest(acls), create_acls.CreateAclsResponse, 3)
        return all(result.error_code == ErrorCode.NONE for result in response.results)

    async def problems(self) -> list[str]:
        """What an operator learns from the brokers, without early warnings."""
        found = []
        for node_id in NODE_IDS:
            resource = describe_configs.DescribeConfigsResource(ResourceType.BROKER, str(node_id), [PROBLEMS_KEY])
            request = describe_configs.DescribeConfigsRequest([resource])
            self.admin.close()
            try:
                response = await self.admin.ask_node(node_id, request, describe_configs.DescribeConfigsResponse, 4)
            except NoResponse:
                found.append(f"broker {node_id} does not respond")
            else:
                found += [problem.what for problem in decode_problems(response.results[0].configs[0].value) if not problem.is_early_warning]
            if self.scene.newest_image().cluster.brokers[node_id].is_fenced:
                found.append(f"broker {node_id} is fenced")
        return found

    async def values(self, index: int = 0) -> list[bytes | None]:
        """Everything that a consumer reads from offset 0 on."""
        records: list[Record] = []

        async def read_to_end() -> bool:
            while True:
                offset = records[-1].offset + 1 if records else 0
                result = await fetch_from(self.admin, offset, index)
                if result.error_code != ErrorCode.NONE or not result.records:
                    return result.error_code == ErrorCode.NONE
                data = bytes(result.records)
                for batch in iterate_batches(data):
                    check_crc(data, batch.position, batch.header)
                    records.extend(decode_records(data, batch.position))

        await self.until(read_to_end)
        return [record.value for record in records]


class Reader:
    """The reader's client for one node. It keeps its connection for as long as the broker does."""

    def __init__(self, world: World, node: SimulatedNode) -> None:
        around = world.around
        self._client = SimulatedClient(around.loop, around.network.host(READER), (node.name, READER_PORT), timeout_ms=TIMEOUT_MS)
        self._is_authenticated = False

    async def is_served(self) -> bool:
        try:
            if not self._is_authenticated:
                await self._authenticate()
            return (await fetch_from(self._client, 0, bytes_max=1)).error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED
        except NoResponse:
            self._is_authenticated = False
            return False

    async def _authenticate(self) -> None:
        await self._client.request(sasl_handshake.SaslHandshakeRequest("PLAIN"), sasl_handshake.SaslHandshakeResponse, 1)
        credentials = sasl_authenticate.SaslAuthenticateRequest(f"\0{READER}\0pw".encode())
        response = await self._client.request(credentials, sasl_authenticate.SaslAuthenticateResponse, 2)
        assert response.error_code == ErrorCode.NONE
        self._is_authenticated = True


def run_cluster(
    scenario: Callable[[SmallCluster], Coroutine], settings: Mapping[str, str] | None = None, *, controllers_count: int = 0
) -> None:
    world = World(seed=1)
    world.run(scenario(SmallCluster(world, settings, controllers_count=controllers_count)))
    assert world.mistakes == []


async def write(cluster: SmallCluster, value: bytes) -> None:
    """Write to the first partition until a write is acknowledged."""
    await cluster.until(partial(cluster.write, cluster.admin, value))


async def fetch_from(client: SimulatedClient, offset: int, index: int = 0, *, bytes_max: int = 1 << 18):
    partition = fetch.FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=bytes_max)
    request = fetch.FetchRequest(topics=[fetch.FetchTopic(topic=TOPIC, partitions=[partition])])
    return (await client.request(request, fetch.FetchResponse, 12)).responses[0].partitions[0]


async def succeeds(attempt: Awaitable[bool]) -> bool:
    try:
        return await attempt
    except NoResponse:
        return False
