"""The admin requests of a durability run. Any of them may fail or time out; none of them may cost an acknowledged record."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.protocol.message import Message
from odradek.protocol.messages import alter_partition_reassignments as reassignments
from odradek.protocol.messages import alter_replica_log_dirs as log_dirs
from odradek.protocol.messages import create_partitions, create_topics, delete_records, elect_leaders
from odradek.protocol.messages import incremental_alter_configs as configs
from tests.simulator.clients.client import NoResponse
from tests.simulator.durability.cluster import Cluster

Response = TypeVar("Response", bound=Message)

TIMEOUT_MS = 300
REPLICAS_MAX = 3
PARTITIONS_MAX = 3
TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
SET = 0
PREFERRED, UNCLEAN = 0, 1


class Admin:
    """Each public method draws the arguments of one request and sends it."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._rng = cluster.scene.rng_for("admin")
        self._client = cluster.client("admin")

    async def create_topics(self) -> None:
        """Create the topics of the plan, retrying until they exist."""
        cluster = self._cluster
        for topic in cluster.plan.topics:
            wanted = create_topics.CreatableTopic(
                name=topic.name,
                num_partitions=topic.partitions_count,
                replication_factor=min(REPLICAS_MAX, len(cluster.brokers)),
                configs=[create_topics.CreatableTopicConfig(name, value) for name, value in topic.configs.items()],
            )
            request = create_topics.CreateTopicsRequest(topics=[wanted], timeout_ms=TIMEOUT_MS)
            while topic.name not in cluster.image.topics.by_name:
                await self._send(f"create {topic.name} {dict(topic.configs)}", request, create_topics.CreateTopicsResponse, 7)
                await asyncio.sleep(0.05)

    async def reassign(self) -> None:
        """Move a partition to two or three random brokers, whether they are up or not."""
        ledger, brokers = self._rng.choice(self._cluster.ledgers), self._cluster.brokers
        count = min(len(brokers), self._rng.choice((2, REPLICAS_MAX, REPLICAS_MAX)))
        replicas = [broker.node_id for broker in self._rng.sample(brokers, count)]
        topic = reassignments.ReassignableTopic(ledger.topic, [reassignments.ReassignablePartition(ledger.index, replicas)])
        request = reassignments.AlterPartitionReassignmentsRequest(timeout_ms=TIMEOUT_MS, topics=[topic])
        await self._send(f"reassign {ledger} to {replicas}", request, reassignments.AlterPartitionReassignmentsResponse, 0)

    async def move_log_directory(self) -> None:
        ledger = self._rng.choice(self._cluster.ledgers)
        node_id = self._rng.choice(self._cluster.registration(ledger).replicas)
        path = self._rng.choice(self._cluster.brokers[node_id - 1].node.log_directories)
        target = log_dirs.AlterReplicaLogDir(path, [log_dirs.AlterReplicaLogDirTopic(ledger.topic, [ledger.index])])
        request = log_dirs.AlterReplicaLogDirsRequest([target])
        await self._send(f"move {ledger} to {path}", request, log_dirs.AlterReplicaLogDirsResponse, 2, node_id)

    async def elect_leader(self) -> None:
        ledger = self._rng.choice(self._cluster.ledgers)
        kind = UNCLEAN if ledger.rules.allows_unclean and self._cluster.registration(ledger).leader < 0 else PREFERRED
        request = elect_leaders.ElectLeadersRequest(kind, [elect_leaders.TopicPartitions(ledger.topic, [ledger.index])], TIMEOUT_MS)
        await self._send(f"election of type {kind} for {ledger}", request, elect_leaders.ElectLeadersResponse, 2)

    async def delete_records(self) -> None:
        """Delete up to an acknowledged record, most often the last one, which leaves the log empty."""
        ledger = self._rng.choice(self._cluster.ledgers)
        leader = self._cluster.registration(ledger).leader
        if not ledger.acknowledged or leader < 0:
            return
        last = ledger.acknowledged[-1] if self._rng.random() < 0.7 else self._rng.choice(ledger.acknowledged)
        assert last.offset is not None
        topic = delete_records.DeleteRecordsTopic(ledger.topic, [delete_records.DeleteRecordsPartition(ledger.index, last.offset + 1)])
        request = delete_records.DeleteRecordsRequest(topics=[topic], timeout_ms=TIMEOUT_MS)
        response = await self._send(f"delete {ledger} before {last.offset + 1}", request, delete_records.DeleteRecordsResponse, 2, leader)
        ledger.request_deletion(last.offset + 1, self._cluster.scene.now_ms)
        if response is not None and response.topics[0].partitions[0].error_code == ErrorCode.NONE:
            ledger.acknowledge_deletion(last.offset + 1)
            self._cluster.scene.count("acknowledged deletions")

    async def alter_topic(self) -> None:
        """Switch a topic between retention, compaction and tiering. The controller rejects compaction of a tiered topic."""
        ledger = self._rng.choice(self._cluster.ledgers)
        policy = self._rng.choice(self._cluster.plan.policies)
        ledger.rules.add(policy)
        await self._set_configs(ledger.topic, policy)

    async def reapply_configs(self) -> None:
        """Set the configs of a topic to their current values, in spellings that Apache Kafka treats as equal."""
        topic = self._rng.choice(self._cluster.ledgers).topic
        current = self._cluster.image.configs.of_topic(topic)
        await self._set_configs(topic, {name: self._respelled(value.strip()) for name, value in current.items()})

    async def throttle(self, bytes_per_second: int) -> None:
        """Limit how fast each broker copies the replicas that are outside their ISRs."""
        rate = [configs.AlterableConfig("follower.replication.throttled.rate", SET, str(bytes_per_second))]
        for broker in self._cluster.brokers:
            resource = configs.AlterConfigsResource(BROKER_RESOURCE, str(broker.node_id), rate)
            request = configs.IncrementalAlterConfigsRequest(resources=[resource])
            await self._send(f"throttle to {bytes_per_second}", request, configs.IncrementalAlterConfigsResponse, 1, broker.node_id)

    async def add_partitions(self) -> None:
        """Add a partition to any topic, including internal ones."""
        topics = self._cluster.image.topics.by_name
        name = self._rng.choice(sorted(topics))
        count = min(PARTITIONS_MAX, len(topics[name].partitions) + 1)
        request = create_partitions.CreatePartitionsRequest([create_partitions.CreatePartitionsTopic(name, count, None)], TIMEOUT_MS)
        await self._send(f"grow {name} to {count} partitions", request, create_partitions.CreatePartitionsResponse, 3)

    def _respelled(self, value: str) -> str:
        spellings = [value, f"{value} ", f" {value}"]
        if value.lower() in ("true", "false"):
            spellings.append(value.upper())
        return self._rng.choice(spellings)

    async def _set_configs(self, topic: str, values: Mapping[str, str]) -> None:
        changes = [configs.AlterableConfig(name, SET, value) for name, value in values.items()]
        request = configs.IncrementalAlterConfigsRequest(resources=[configs.AlterConfigsResource(TOPIC_RESOURCE, topic, changes)])
        await self._send(f"alter {topic} {dict(values)}", request, configs.IncrementalAlterConfigsResponse, 1)

    async def _send(
        self, what: str, request: Message, response_type: type[Response], version: int, node_id: int | None = None
    ) -> Response | None:
        """Send a request to `node_id`, or to any broker that is ready."""
        scene = self._cluster.scene
        ready = [broker.node_id for broker in self._cluster.brokers if broker.is_ready and node_id in (None, broker.node_id)]
        if not ready:
            return None
        node_id = self._rng.choice(ready)
        scene.note("admin", what, {"node": node_id})
        # A connection to a node that has restarted since the last request would fail this one.
        self._client.close()
        try:
            response = await self._client.ask_node(node_id, request, response_type, version)
        except NoResponse as error:
            scene.note("admin", "no response", {"reason": error})
            return None
        scene.note("admin", "response", {"body": response})
        return response
