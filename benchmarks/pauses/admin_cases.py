"""Requests that the controller decides, and the queries for what they store."""

from __future__ import annotations

from benchmarks.pauses.cases import case, single
from benchmarks.pauses.scene import TIMEOUT, Scene, acl
from odradek.config.resource_type import ResourceType
from odradek.security.acl import ResourceKind

ANY = 1
SCRAM_SHA_256 = 1


@case("CreateTopics CreatePartitions DeleteTopics", "500 topics that grow to 1,000 partitions")
async def many_topics(scene: Scene) -> None:
    names = scene.names("small", scene.count(500))
    await scene.client.call(
        "CreateTopics", {"topics": [{"name": it, "num_partitions": 1, "replication_factor": 1} for it in names], **TIMEOUT}
    )
    await scene.client.call("CreatePartitions", {"topics": [{"name": it, "count": 2, "assignments": None} for it in names], **TIMEOUT})
    await scene.client.call("DeleteTopics", {"topics": [{"name": name} for name in names], **TIMEOUT})


@case("CreateTopics DeleteTopics", "one topic with 1,000 partitions")
async def large_topic(scene: Scene) -> None:
    (name,) = scene.names("large", 1)
    await scene.client.call(
        "CreateTopics", {"topics": [{"name": name, "num_partitions": scene.count(1_000), "replication_factor": 1}], **TIMEOUT}
    )
    await scene.client.call("DeleteTopics", {"topics": [{"name": name}], **TIMEOUT})


@case("AlterConfigs IncrementalAlterConfigs", "1,000 topics")
async def configs(scene: Scene) -> None:
    for days, api in enumerate(("AlterConfigs", "IncrementalAlterConfigs"), 1):
        change = {"resource_type": ResourceType.TOPIC, "configs": [{"name": "retention.ms", "value": str(days * 86_400_000)}]}
        await scene.client.call(api, {"resources": [change | {"resource_name": name} for name in scene.led[: scene.count(1_000)]]})


@case("AlterPartitionReassignments ListPartitionReassignments", "1,000 partitions that keep their replicas")
async def reassignments(scene: Scene) -> None:
    topics = scene.listed(scene.some(1_000), entry=lambda index: {"partition_index": index, "replicas": [scene.node]})
    await scene.client.call("AlterPartitionReassignments", {"topics": topics, **TIMEOUT})
    await scene.client.call("ListPartitionReassignments", {"topics": None, **TIMEOUT})


@case("CreateAcls DescribeAcls DeleteAcls", "1,000 of 6,000 ACLs", needs_acls=True)
async def acls(scene: Scene) -> None:
    everything = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), ANY)
    everything |= dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))
    await scene.client.call(
        "CreateAcls", {"creations": [acl(ResourceKind.TOPIC, it, user="bob") for it in scene.led[: scene.count(1_000)]]}
    )
    await scene.client.call("DescribeAcls", everything)
    await scene.client.call("DeleteAcls", {"filters": [everything | {"principal_filter": "User:bob"}]})


@case("AlterClientQuotas DescribeClientQuotas", "1,000 users")
async def quotas(scene: Scene) -> None:
    entities = [[{"entity_type": "user", "entity_name": name}] for name in scene.names("user", scene.count(1_000))]
    for is_removal in (False, True):
        operations = [{"key": "producer_byte_rate", "value": 1e6, "remove": is_removal}]
        await scene.client.call("AlterClientQuotas", {"entries": [{"entity": entity, "ops": operations} for entity in entities]})
        await scene.client.call("DescribeClientQuotas", {})


@case("AlterUserScramCredentials DescribeUserScramCredentials", "1,000 users")
async def credentials(scene: Scene) -> None:
    secret = {"mechanism": SCRAM_SHA_256, "iterations": 4096, "salt": bytes(16), "salted_password": bytes(32)}
    await scene.client.call(
        "AlterUserScramCredentials", {"upsertions": [secret | {"name": it} for it in scene.names("user", scene.count(1_000))]}
    )
    await scene.client.call("DescribeUserScramCredentials", {"users": None})


CASES = (
    configs,
    single("ElectLeaders", "all partitions, already preferred", lambda _: {"topic_partitions": None, **TIMEOUT}),
    reassignments,
    acls,
    quotas,
    credentials,
    many_topics,
    large_topic,
)
