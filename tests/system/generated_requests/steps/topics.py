"""Topic administration. Topics that outlive a step have explicit assignments, so their leaders and ISRs are compared exactly."""

from tests.system.generated_requests.messages import errors_in
from tests.system.generated_requests.sequence import Generator, step
from tests.system.generated_requests.steps.configs import TOPIC

TIMEOUT = {"timeout_ms": 30_000}


def without_placement(metadata):
    for topic in metadata.topics:
        topic["partitions"] = [(it.error_code, it.leader_epoch, len(it.replica_nodes)) for it in topic.partitions]


class Topics(Generator):
    """Creates, grows, moves and deletes the topics that the other generators use."""

    async def set_up(self):
        self._deleted = set()
        await self._create(self.sequence.topic_names)

    async def check_recreated_configs(self):
        resources = [{"resource_type": TOPIC, "resource_name": name, "configuration_keys": None} for name in sorted(self._deleted)]
        self.sequence.listener, listener = "PLAINTEXT", self.sequence.listener
        for node in self.sequence.cluster.live if resources else ():
            await self.query("DescribeConfigs", {"resources": resources}, node, situations=["recreated topic"])
        self.sequence.listener = listener

    async def check_state(self):
        await self.check_recreated_configs()
        await self.query("DescribeTopicPartitions", {"topics": [{"name": name} for name in self.sequence.topic_names]})
        await self.sequence.refresh_topics()

    def _replicas(self, count):
        return self.sequence.random.sample(self.sequence.cluster.brokers, count)

    async def _create(self, names):
        topics = []
        for name in names:
            count = min(len(self.sequence.cluster.brokers), self.pick(1, 2, 3, 3) if self.may_go_offline else self.pick(2, 3))
            assignments = [{"partition_index": index, "broker_ids": self._replicas(count)} for index in range(self.pick(1, 2, 3))]
            topics.append({"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments})
        await self.send("CreateTopics", {"topics": topics})
        await self.sequence.refresh_topics()

    @property
    def may_go_offline(self):
        """Transaction markers and Kafka's lag query for a share group wait while a partition is offline."""
        return self.sequence.situations.isdisjoint({"transactions", "share members"})

    @step(4)
    async def recreate(self):
        name = self.pick(*self.sequence.topic_names)
        if name in self.sequence.topics:
            topic = self.pick({"name": name}, {"topic_id": self.sequence.topic_id(name)})
            await self.send("DeleteTopics", {"topic_names": [name], "topics": [topic], **TIMEOUT})
            self._deleted.add(name)
            self.sequence.situations.add("topic deleted")
            await self.sequence.refresh_topics()
        if self.chance(0.8):
            await self._create([name])
            await self.check_recreated_configs()

    @step(3)
    async def add_partitions(self):
        name = self.sequence.topic()
        partitions = self.sequence.partitions_of(name)
        replicas = self._replicas(len(partitions[0].replica_nodes) if partitions else 1)
        topic = {"name": name, "count": min(len(partitions) + 1, 6), "assignments": [{"broker_ids": replicas}]}
        await self.send("CreatePartitions", {"topics": [topic], **TIMEOUT})
        await self.sequence.refresh_topics()

    @step(2)
    async def move_leader(self):
        name = self.sequence.topic()
        for partition in self.sequence.partitions_of(name)[:1]:
            replicas = partition.replica_nodes[1:] + partition.replica_nodes[:1]
            await self.send("AlterPartitionReassignments", {"topics": [{"name": name, "partitions": [{"replicas": replicas}]}]})
        await self.send("ElectLeaders", {"topic_partitions": [{"topic": name, "partitions": self.sequence.indexes(name)}]})
        await self.check_state()


class TopicAdmin(Generator):
    """Valid and invalid admin requests."""

    def _name(self):
        name = self.sequence.name
        return self.mostly(self.pick(f"{name}-c", f"{name}-d.e"), f"{name}-x y", f"{name}-é", "", ".", "..", name + "x" * 250)

    def _brokers(self):
        return self.mostly(self.some(self.sequence.cluster.brokers, 3), [], [1, 1], [7], [-1])

    @step(6)
    async def create_and_delete(self):
        topics = [self._topic() for _ in range(self.pick(1, 1, 2))]
        request = {"topics": topics, "validate_only": self.chance(0.3)}
        response = await self.send("CreateTopics", request)
        names = [topic.name for topic in response.topics if not topic.error_code]
        if names and not request["validate_only"]:
            await self.send("CreatePartitions", {"topics": [{"name": names[0], "count": self.pick(2, 4), "assignments": None}], **TIMEOUT})
            await self.query("Metadata", {"topics": [{"name": name} for name in names]}, view=without_placement)
            await self.query("CreateTopics", {"topics": [topics[0] | {"name": names[0].replace(".", "_")}], "validate_only": True})
            await self.sequence.on_both(lambda client: client.call("DeleteTopics", {"topic_names": names, **TIMEOUT}, version=5))

    def _topic(self):
        topic = {
            "name": self._name(),
            "num_partitions": self.mostly(self.pick(-1, 1, 2), 0, -2),
            "replication_factor": self.mostly(self.pick(-1, *self.sequence.cluster.brokers), 0, -2, 4),
        }
        if self.chance(0.25):
            topic |= {"num_partitions": self.mostly(-1, 1), "replication_factor": self.mostly(-1, 1)}
            indexes = self.mostly(self.pick([0], [0, 1]), [1], [0, 2], [0, 0])
            topic["assignments"] = [{"partition_index": index, "broker_ids": self._brokers()} for index in indexes]
        if self.chance(0.3):
            topic["configs"] = [{"name": self.mostly("retention.ms", "unknown"), "value": self.pick("-1", "1000", " 5 ", "x", None)}]
        return topic

    @step(2)
    async def delete_invalid(self):
        name, known = self._name(), self.sequence.topic_names[0]
        by_id = {"topic_id": self.sequence.topic_id(known)}
        topics = self.pick([{"name": name}], [{}], [by_id | {"name": known}], [by_id, by_id], [by_id, {"name": known}], [])
        await self.send("DeleteTopics", {"topic_names": self.pick([name], [known, known], []), "topics": topics, **TIMEOUT})
        await self.sequence.refresh_topics()

    @step(2)
    async def validate_partitions(self):
        assignments = self.pick(None, None, [], [{"broker_ids": self._brokers()}])
        topics = [{"name": self.sequence.topic(), "count": self.pick(-1, 0, 2, 3, 4, 7), "assignments": assignments}] * self.mostly(1, 2)
        await self.query("CreatePartitions", {"topics": topics, "validate_only": True, **TIMEOUT})

    @step(2)
    async def elect(self):
        name = self.sequence.topic()
        topics = [{"topic": name, "partitions": self.sequence.indexes(name)}]
        await self.send("ElectLeaders", {"election_type": self.pick(0, 1), "topic_partitions": topics})
        await self.sequence.refresh_topics()

    @step(3)
    async def reassign(self):
        """A move to a stopped broker stays pending, and is then cancelled."""
        name, live = self.sequence.topic(), self.sequence.cluster.live
        index, replicas = self.sequence.indexes(name)[0], self.mostly(self._brokers(), None)
        topics = [{"name": name, "partitions": [{"partition_index": index, "replicas": replicas}]}]
        response = await self.send("AlterPartitionReassignments", {"allow_replication_factor_change": self.chance(0.8), "topics": topics})
        listing = {"topics": [{"name": name, "partition_indexes": [index]}]}

        async def has_caught_up(client):
            partition = (await client.call("Metadata", {"topics": [{"name": name}]})).topics[0].partitions[index]
            return partition.leader_id < 0 or set(partition.replica_nodes) & set(live) <= set(partition.isr_nodes)

        if not errors_in(response):
            await self.sequence.wait_until(has_caught_up, "the new replicas are in sync")
            await self.sequence.wait_for_metadata()
        if (await self.query("ListPartitionReassignments", listing)).topics:
            await self.send("AlterPartitionReassignments", {"topics": [{"name": name, "partitions": [{"partition_index": index}]}]})
        await self.sequence.generators[Topics].check_state()
