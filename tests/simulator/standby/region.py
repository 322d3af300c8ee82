"""One of the clusters of a standby scenario, as its operator and its readers reach it."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition, random_uuid, uuid_to_text
from odradek.broker.formatting import FormatRequest, InitialQuorum, format_directories
from odradek.broker.standby import accepted_gaps
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.client.share.consumer import ShareConsumer
from odradek.metadata.image import MetadataImage
from odradek.protocol import standby
from odradek.protocol.messages.describe_configs import DescribeConfigsResponse
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsResponse
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.standby import SavedRecords, StandbyStatus
from odradek.records.batch import decode_records, iterate_batches
from odradek.standby.progress import Progress
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.clients.client import NoResponse
from tests.simulator.clients.cluster_client import ClusterClient, ClusterView
from tests.simulator.clients.group_witness import NoWitness
from tests.simulator.clients.transactional_readers import found_in
from tests.simulator.machine.node import CLIENT_PORT, CONTROLLER_PORT, LOG_DIRECTORY, SimulatedNode
from tests.simulator.machine.remote_store import MachineBucket
from tests.simulator.machine.stream import connector_of
from tests.simulator.machine.virtual_loop import Life
from tests.simulator.machine.world import World
from tests.simulator.tiered_storage import NODE_SETTINGS

Result = TypeVar("Result")

PATIENCE_S: Final = 90
PAUSE_S: Final = 0.1
SETTINGS: Final[Mapping[str, str]] = {
    "broker.session.timeout.ms": "1800",
    "broker.heartbeat.interval.ms": "600",
    "replica.lag.time.max.ms": "3000",
    "replica.fetch.wait.max.ms": "1000",
    "metadata.max.idle.interval.ms": "2000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
    "log.cleaner.backoff.ms": "700",
    "odradek.standby.point.interval.ms": "700",
}
LINK_PORT: Final = 9094
# Only the standbys authenticate. The nodes, the applications and the operator use a listener without authentication.
SECURED: Final[Mapping[str, str]] = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LINK:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": ";".join(["User:ANONYMOUS", *(f"User:link-{number}" for number in range(10))]),
    "delegation.token.secret.key": "the same in all regions",
}
CLIENT_SETTINGS: Final[Mapping[str, object]] = {"request.timeout.ms": 2_000, "socket.connection.setup.timeout.ms": 1_000}


class StoredRecord(NamedTuple):
    offset: int
    key: str
    value: str | None


class Region:
    """Nodes `NAME-1`, `NAME-2` and so on, formatted and not started yet. A tiered region has its own remote store."""

    def __init__(
        self,
        world: World,
        name: str,
        size: int,
        settings: Mapping[str, str] | None = None,
        *,
        is_tiered: bool = False,
        is_secured: bool = False,
        has_dedicated_controller: bool = False,
    ) -> None:
        self.name = name
        self.size = size
        self._world = world
        self._rng = world.rng_for(name)
        self.cluster_id = uuid_to_text(random_uuid(self._rng))
        factor, in_sync_min = str(min(size, 3)), str(1 if size < 3 else 2)
        common = {
            **SETTINGS,
            "controller.quorum.voters": ",".join(f"{number}@{name}-{number}:{CONTROLLER_PORT}" for number in range(1, size + 1)),
            "controller.quorum.bootstrap.servers": "",
            "default.replication.factor": factor,
            "offsets.topic.replication.factor": factor,
            "transaction.state.log.replication.factor": factor,
            "share.coordinator.state.topic.replication.factor": factor,
            "min.insync.replicas": in_sync_min,
            "transaction.state.log.min.isr": in_sync_min,
            "share.coordinator.state.topic.min.isr": in_sync_min,
        }
        if is_tiered:
            common |= {**NODE_SETTINGS, "rlmm.config.remote.log.metadata.topic.replication.factor": factor}
        common |= settings or {}
        self.nodes = [world.node(f"{name}-{number}", common | {"node.id": str(number)}) for number in range(1, size + 1)]
        for node in self.nodes if is_secured else ():
            node.configure({**SECURED, "listeners": f"{node.given_settings['listeners']},LINK://{node.name}:{LINK_PORT}"})
        self._controllers = [self._dedicated_controller(common)] if has_dedicated_controller else []
        self.store: dict[str, bytes] = {}
        for node in self.nodes + self._controllers:
            request = FormatRequest(cluster_id=self.cluster_id, quorum=InitialQuorum.STATIC)
            format_directories(node.settings, request, filesystem=node.disk.mount(), clock=world.around.clock, rng=self._rng)
            node.disk.settle()
            if is_tiered:
                node.bucket = MachineBucket(self.store, world.rng_for(f"{node.name}/remote store"))
        self.hosts = [node.name for node in self.nodes]
        self.servers = ",".join(f"{host}:{CLIENT_PORT}" for host in self.hosts)
        self.link_servers = ",".join(f"{host}:{LINK_PORT}" for host in self.hosts) if is_secured else self.servers

    def _dedicated_controller(self, common: Mapping[str, str]) -> SimulatedNode:
        name = f"{self.name}-controller"
        quorum = {"controller.quorum.voters": f"100@{name}:{CONTROLLER_PORT}"}
        for node in self.nodes:
            node.configure(quorum | {"process.roles": "broker", "listeners": f"PLAINTEXT://{node.name}:{CLIENT_PORT}"})
        own = {"node.id": "100", "process.roles": "controller", "listeners": f"CONTROLLER://{name}:{CONTROLLER_PORT}"}
        return self._world.node(name, {**common, **quorum, **own})

    async def start(self) -> None:
        await asyncio.gather(*(node.start() for node in self.nodes + self._controllers if not node.is_running))

    async def stop(self) -> None:
        await asyncio.gather(*(node.stop() for node in self.nodes))

    @property
    def image(self) -> MetadataImage:
        """The newest metadata of any node."""
        return max((node.image for node in self.nodes if node.image is not None), key=lambda image: image.offset)

    @property
    def is_whole(self) -> bool:
        """Whether every node runs, and every replica is in its ISR."""
        partitions = [partition for topic in self.image.topics.by_id.values() for partition in topic.partitions.values()]
        is_in_sync = all(partition.has_leader and len(partition.isr) == len(partition.replicas) for partition in partitions)
        return is_in_sync and all(node.is_running for node in self.nodes)

    async def until_whole(self) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while not self.is_whole:
                await asyncio.sleep(PAUSE_S)

    # Applications

    def producer(self, settings: Mapping[str, object] | None = None) -> Producer:
        given = {**CLIENT_SETTINGS, "linger.ms": 0, **(settings or {})}
        # The workloads check each delivery, and abandon records and transactions on purpose.
        return Producer(self.servers, given, on_failure=log_failure, time_ns=self._time_ns, **self._wiring())

    def consumer(self, settings: Mapping[str, object] | None = None) -> Consumer:
        return Consumer(self.servers, {**CLIENT_SETTINGS, **(settings or {})}, time_ns=self._time_ns, **self._wiring())

    def share_consumer(self, group_id: str) -> ShareConsumer:
        return ShareConsumer(
            self.servers, {**CLIENT_SETTINGS, "share.acknowledgement.mode": "explicit"}, group_id=group_id, **self._wiring()
        )

    def admin(self) -> Admin:
        return Admin(self.servers, CLIENT_SETTINGS, **self._wiring())

    def _wiring(self) -> dict[str, object]:
        around, name = self._world.around, f"{self.name}-application"
        connector = connector_of(around.loop, around.network.host(name), Life(name), NoWitness)
        return {"connector": connector, "rng": random.Random(self._rng.random())}

    def _time_ns(self) -> int:
        return self._world.around.clock.now_ms() * 1_000_000

    # The operator

    async def retried(self, what: str, attempt: Callable[[ClusterClient], Awaitable[Result]], timeout_ms: int = 2_000) -> Result:
        """Repeat `attempt` while a node does not respond, or returns a retriable error."""
        around = self._world.around
        deadline_s = around.loop.time() + PATIENCE_S
        while True:
            view = ClusterView({number: node.address for number, node in enumerate(self.nodes, 1)})
            client = ClusterClient(around.loop, around.network.host(f"{self.name}-operator"), view, self._rng, timeout_ms=timeout_ms)
            try:
                return await attempt(client)
            except (NoResponse, RequestRefused) as error:
                if isinstance(error, RequestRefused) and error.code not in (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_CONTROLLER):
                    raise
                if around.loop.time() > deadline_s:
                    raise BrokenPromise("progress", f"{self.name} does not answer {what}: {error}") from error
            finally:
                client.close()
            await asyncio.sleep(PAUSE_S)

    async def command(self, operation: str, **arguments: object) -> None:
        async def attempt(client: ClusterClient) -> None:
            request = standby.command_request({"op": operation, **arguments})
            standby.command_offset(await client.request(request, IncrementalAlterConfigsResponse, 1))

        self._world.trace.note("operator", f"sends {operation} to {self.name}", arguments)
        await self.retried(operation, attempt, timeout_ms=20_000)

    async def follow(self, primary: Region, settings: Mapping[str, str] | None = None) -> None:
        await self.command(standby.FOLLOW, servers=primary.link_servers, settings=settings or {})

    async def status(self) -> StandbyStatus:
        async def attempt(client: ClusterClient) -> StandbyStatus:
            response = await client.request(standby.query_request({"op": standby.STATUS}), DescribeConfigsResponse, 4)
            return StandbyStatus.from_json(standby.query_result(response))

        return await self.retried(standby.STATUS, attempt)

    async def until(self, what: str, condition: Callable[[StandbyStatus], object], *, guarantee: str = "progress") -> StandbyStatus:
        """Poll the status until it meets `condition`."""
        deadline_s = self._world.around.loop.time() + PATIENCE_S
        while not condition(status := await self.status()):
            if self._world.around.loop.time() > deadline_s:
                raise BrokenPromise(guarantee, f"{self.name} does not {what}: {status}")
            await asyncio.sleep(PAUSE_S)
        return status

    async def catch_up(self) -> StandbyStatus:
        """Wait for a point that is newer than this call, on every running node."""
        called_ms = self._world.around.clock.now_ms()
        status = await self.until("reach a new point", lambda status: (status.point_ms or 0) > called_ms)
        await self.until_applied()
        return status

    async def until_applied(self) -> None:
        """Wait until every running node has the metadata that any has now."""
        offset = self.image.offset
        while any(node.is_running and node.image is not None and node.image.offset < offset for node in self.nodes):
            await asyncio.sleep(PAUSE_S / 10)

    async def copied_ends(self) -> dict[TopicPartition, int]:
        """The offsets below which a standby's ISRs have the records, for the partitions whose leaders respond."""
        reports = {}
        for number in range(1, self.size + 1):

            async def attempt(client: ClusterClient, number: int = number) -> dict:
                query = standby.query_request({"op": standby.PROGRESS})
                return standby.query_result(await client.ask_node(number, query, DescribeConfigsResponse, 4))

            if self.nodes[number - 1].is_running:
                reports[number] = await self.retried(standby.PROGRESS, attempt)
        image = self.image
        leaders = Progress.from_json(reports, image).leaders.items()
        return {TopicPartition(image.topics.by_id[topic_id].name, index): leader.replicated_offset for (topic_id, index), leader in leaders}

    async def saved_values(self) -> dict[TopicPartition, set[str | None]]:
        return {partition: {record.value for record in records} for partition, records in (await self.saved_records()).items()}

    async def saved_records(self) -> dict[TopicPartition, set[StoredRecord]]:
        """The records in the files that all brokers list as saved."""
        found: dict[TopicPartition, set[StoredRecord]] = {}
        for number, node in enumerate(self.nodes, 1):

            async def attempt(client: ClusterClient, number: int = number) -> list[dict]:
                response = await client.ask_node(number, standby.query_request({"op": standby.SAVED}), DescribeConfigsResponse, 4)
                return standby.query_result(response)["saved"]

            for saved in (SavedRecords(**entry) for entry in await self.retried(standby.SAVED, attempt)):
                records = found.setdefault(TopicPartition(saved.topic, saved.partition), set())
                records.update(_records_in(node.disk.mount().read_bytes(saved.path)))
        return found

    # Reading

    async def ends(self, partition: TopicPartition) -> tuple[int, int, int]:
        """The log start offset, last stable offset and high watermark that a consumer sees."""

        async def attempt(client: ClusterClient) -> tuple[int, int, int]:
            start = await _list_offset(client, partition, EARLIEST_TIMESTAMP, 0)
            return (
                start,
                await _list_offset(client, partition, LATEST_TIMESTAMP, 1),
                await _list_offset(client, partition, LATEST_TIMESTAMP, 0),
            )

        return await self.retried(f"the offsets of {partition}", attempt)

    async def records_on_disk(self, partition: TopicPartition) -> list[StoredRecord]:
        """The leader's local records below the high watermark. Unlike `read`, this accepts a log that ends in a gap."""
        end_offset = (await self.ends(partition))[2]
        filesystem = self.nodes[self.image.topics.partition(*partition).leader - 1].disk.mount()
        directory = f"{LOG_DIRECTORY}/{partition}"
        segments = [filesystem.read_bytes(f"{directory}/{name}") for name in filesystem.list_names(directory) if name.endswith(".log")]
        return sorted(record for segment in segments for record in _records_in(segment) if record.offset < end_offset)

    def has_accepted_gap(self, partition: TopicPartition) -> bool:
        return any(node.disk.mount().exists(f"{LOG_DIRECTORY}/{partition}/{accepted_gaps.MARKER}") for node in self.nodes)

    def _is_compacted(self, partition: TopicPartition) -> bool:
        return self.image.configs.of_topic(partition.topic).get("cleanup.policy") == "compact"

    async def read(self, partition: TopicPartition) -> list[StoredRecord]:
        """The committed records."""

        async def attempt(client: ClusterClient) -> list[StoredRecord]:
            offset = await _list_offset(client, partition, EARLIEST_TIMESTAMP, 1)
            # Unlike a fetch, this fails while a new leader's high watermark is behind its predecessor's (KIP-207).
            end_offset = await _list_offset(client, partition, LATEST_TIMESTAMP, 1)
            records: list[StoredRecord] = []
            while True:
                fetch = FetchPartition(partition=partition.partition, fetch_offset=offset, partition_max_bytes=1 << 20)
                request = FetchRequest(isolation_level=1, topics=[FetchTopic(topic=partition.topic, partitions=[fetch])])
                result = (await client.request(request, FetchResponse, 12)).responses[0].partitions[0]
                if result.error_code != ErrorCode.NONE:
                    raise NoResponse(ErrorCode(result.error_code).name)
                found = found_in(result, partition, offset)
                committed = {record_offset for record_offset, _ in found.records}
                records += [record for record in _records_in(result.records or b"") if record.offset in committed]
                if found.next_position >= end_offset:
                    return records
                may_end_early = self._is_compacted(partition) or self.has_accepted_gap(partition)
                if found.next_position == offset and result.last_stable_offset >= end_offset and may_end_early:
                    # Its last records are gone, which the checks will notice.
                    return records
                if found.next_position == offset:
                    raise NoResponse(f"nothing at offset {offset}, before the end {end_offset}")
                offset = found.next_position

        return await self.retried(f"the records of {partition}", attempt)


async def _list_offset(client: ClusterClient, partition: TopicPartition, timestamp: int, isolation_level: int) -> int:
    query = ListOffsetsPartition(partition_index=partition.partition, timestamp=timestamp)
    request = ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level, topics=[ListOffsetsTopic(partition.topic, [query])])
    result = (await client.request(request, ListOffsetsResponse, 7)).topics[0].partitions[0]
    if result.error_code != ErrorCode.NONE:
        raise NoResponse(ErrorCode(result.error_code).name)
    return result.offset


def _records_in(data: bytes) -> list[StoredRecord]:
    return [
        StoredRecord(record.offset, (record.key or b"").decode("latin-1"), None if record.value is None else record.value.decode("latin-1"))
        for position, header in iterate_batches(data)
        if not header.is_control()
        for record in decode_records(data, position)
    ]
