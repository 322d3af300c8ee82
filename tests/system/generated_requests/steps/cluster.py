"""Queries about the cluster, its topics and its features."""

from tests.system.generated_requests.clusters import CLUSTER_ID
from tests.system.generated_requests.sequence import GROUP, TRANSACTION, Generator, step

FEATURES = ("group.version", "share.version", "streams.version", "transaction.version", "eligible.leader.replicas.version", "unknown")


class ClusterQueries(Generator):
    @step(6)
    async def metadata(self):
        version, names = self.version("Metadata"), [self.mostly(self.sequence.topic(), "", "a b") for _ in range(self.pick(1, 2))]
        is_by_id = version >= 12 and self.chance(0.4)
        request = {
            "topics": [{"name": None, "topic_id": self.sequence.topic_id(name)} if is_by_id else {"name": name} for name in names],
            "allow_auto_topic_creation": self.chance(0.5),
            "include_cluster_authorized_operations": self.chance(0.5),
            "include_topic_authorized_operations": self.chance(0.5),
        }
        await self.query("Metadata", request, version=version)

    @step(3)
    async def describe_partitions(self):
        cursor = self.pick(None, {"topic_name": self.sequence.topic(), "partition_index": self.mostly(self.pick(0, 1), -1, 9)})
        topics = [{"name": self.sequence.topic()} for _ in range(3)]
        await self.query(
            "DescribeTopicPartitions", {"topics": topics, "response_partition_limit": self.pick(0, 1, 2, 3, 99), "cursor": cursor}
        )

    @step(1)
    async def describe_cluster(self):
        flags = {"include_cluster_authorized_operations": self.chance(0.5), "include_fenced_brokers": self.chance(0.5)}
        await self.query("DescribeCluster", {"endpoint_type": self.mostly(1, 0, 2), **flags})

    @step(2)
    async def api_versions(self):
        software = {"client_software_name": self.mostly("test", "", "a b"), "client_software_version": "1.0"}
        expected = {"cluster_id": self.pick(None, CLUSTER_ID, CLUSTER_ID, "other", ""), "node_id": self.pick(-1, 1, 1, 2, -2)}
        await self.query("ApiVersions", software | expected, version=self.version("ApiVersions", self.pick(0, 5)))

    @step(1)
    async def unregister_controller(self):
        """Only ids that are not registered, because the two clusters have different active controllers."""
        await self.query("UnregisterController", {"controller_id": self.pick(0, 9, -1)})

    @step(2)
    async def describe_log_directories(self):
        name = self.sequence.topic()
        await self.query("DescribeLogDirs", {"topics": [{"topic": name, "partitions": self.sequence.indexes(name)}]})

    @step(3)
    async def find_coordinator(self):
        keys = self.some([self.sequence.group, f"{self.sequence.name}-é", ""])
        await self.query(
            "FindCoordinator", {"key": keys[0], "coordinator_keys": keys, "key_type": self.mostly(self.pick(GROUP, TRANSACTION), 2)}
        )

    @step(2)
    async def validate_features(self):
        """Version 0 cannot validate only, so it gets a level that is out of range."""
        version = self.version("UpdateFeatures")
        updates = [
            {"feature": name, "max_version_level": self.pick(0, 1, 1, 2, 3, -1) if version else 9, "upgrade_type": self.pick(1, 2, 3)}
            for name in self.some(FEATURES)
        ]
        await self.query("UpdateFeatures", {"feature_updates": updates, "validate_only": True}, version=version)
