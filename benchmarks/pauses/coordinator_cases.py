"""Groups, offsets and transactions."""

from __future__ import annotations

import asyncio
import uuid

from benchmarks.load.request_frames import single_record_batch
from benchmarks.pauses.cases import case
from benchmarks.pauses.client import TIMEOUT_S
from benchmarks.pauses.scene import TRANSACTION_KEY, Scene
from odradek.base.identifiers import uuid_to_text

MEMBERS = 1_000
# The default of `group.share.max.size`.
SHARE_MEMBERS = 200
ASSIGNMENT_INTERVAL_S = 1.0
LEAVE = {"member_epoch": -1}
REBALANCE = {"rebalance_timeout_ms": TIMEOUT_S * 1000}


def _commits(scene: Scene, names: list[str], key: str = "topic_id") -> list[dict]:
    return scene.listed(names, key, entry=lambda index: {"partition_index": index, "committed_offset": 1})


async def _members(scene: Scene, kind: str, count: int) -> tuple[str, list[dict]]:
    (group,) = await scene.coordinated(kind)
    return group, [{"group_id": group, "member_id": uuid_to_text(uuid.uuid4().bytes)} for _ in range(scene.count(count))]


@case("OffsetCommit OffsetFetch OffsetDelete", "a group with 20,000 offsets, 1,000 per change")
async def offsets(scene: Scene) -> None:
    (group,), names = await scene.coordinated("offsets"), list(scene.topics)
    for first in range(0, len(names), 250):
        await scene.client.call("OffsetCommit", {"group_id": group, "topics": _commits(scene, names[first : first + 250])})
    for topics in (None, scene.listed(names, "topic_id", "partition_indexes")):
        await scene.client.call("OffsetFetch", {"groups": [{"group_id": group, "topics": topics}]})
    await scene.client.call(
        "OffsetDelete", {"group_id": group, "topics": scene.listed(names[:250], entry=lambda it: {"partition_index": it})}
    )


@case("FindCoordinator ListGroups DescribeGroups DeleteGroups", "1,000 groups")
async def many_groups(scene: Scene) -> None:
    groups = await scene.coordinated("many", scene.count(1_000))
    await scene.client.call_all("OffsetCommit", ({"group_id": group, "topics": _commits(scene, scene.led[:1])} for group in groups))
    await scene.client.call("ListGroups", {})
    await scene.client.call("DescribeGroups", {"groups": groups})
    await scene.client.call("OffsetFetch", {"groups": [{"group_id": group, "topics": None} for group in groups]})
    await scene.client.call("DeleteGroups", {"groups_names": groups})


@case("JoinGroup SyncGroup Heartbeat LeaveGroup", "1,000 members")
async def classic_group(scene: Scene) -> None:
    client, (group,) = scene.client, await scene.coordinated("classic")
    join = {"group_id": group, "session_timeout_ms": TIMEOUT_S * 1000, **REBALANCE}
    join |= {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": bytes(200)}]}
    # The group waits for every member that has been given an id. A delay of 0 would not, in its first rebalance.
    ids = [(await client.call("JoinGroup", join, ["MEMBER_ID_REQUIRED"])).member_id]
    await client.call("JoinGroup", join | {"member_id": ids[0]})
    ids += [it.member_id for it in await client.call_all("JoinGroup", [join] * (scene.count(MEMBERS) - 1), ["MEMBER_ID_REQUIRED"])]
    joins = [join | {"member_id": it, "protocols": [{"name": "range", "metadata": bytes(201)}]} for it in ids]
    joined = (await client.call_all("JoinGroup", joins))[0]
    members = [{"group_id": group, "generation_id": joined.generation_id, "member_id": it} for it in ids]
    assignments = [{"member_id": it, "assignment": bytes(400)} for it in ids]
    sync = {"protocol_type": "consumer", "protocol_name": "range"}
    await client.call_all(
        "SyncGroup", (it | sync | {"assignments": assignments * (it["member_id"] == joined.leader)} for it in members[::-1])
    )
    await client.call_all("Heartbeat", members)
    await client.call("DescribeGroups", {"groups": [group]})
    await client.call_all("LeaveGroup", ({"group_id": group, "members": [{"member_id": it}]} for it in ids))


async def _rebalance(scene: Scene, kind: str, members: list[dict], joins: list[dict]) -> None:
    """All members join, receive their part of a target assignment for the whole group, and leave."""
    client, api = scene.client, f"{kind}GroupHeartbeat"
    responses = await client.call_all(api, (member | joins[number % len(joins)] for number, member in enumerate(members)))
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            heartbeats = [member | {"member_epoch": it.member_epoch} for member, it in zip(members, responses, strict=True)]
            responses = await client.call_all(api, heartbeats)
            (group,) = (await client.call(f"{kind}GroupDescribe", {"group_ids": [members[0]["group_id"]]})).groups
            if group.assignment_epoch == group.group_epoch > 1:
                break
            await asyncio.sleep(ASSIGNMENT_INTERVAL_S * scene.scale)
    await client.call_all(api, (member | LEAVE for member in members))


@case("ConsumerGroupHeartbeat ConsumerGroupDescribe", "1,000 members, a regex for 20,000 partitions")
async def regex_group(scene: Scene) -> None:
    _, members = await _members(scene, "regex", MEMBERS)
    await _rebalance(scene, "Consumer", members, [{"subscribed_topic_regex": "topic-.*", "topic_partitions": [], **REBALANCE}])


@case("ConsumerGroupHeartbeat ConsumerGroupDescribe", "200 members, two subscriptions of 1,000 topics")
async def mixed_group(scene: Scene) -> None:
    _, members = await _members(scene, "mixed", 200)
    names, count = list(scene.topics), scene.count(1_000)
    joins = [{"subscribed_topic_names": names[first : first + count], "topic_partitions": [], **REBALANCE} for first in (0, count // 2)]
    await _rebalance(scene, "Consumer", members, joins)


@case("StreamsGroupHeartbeat StreamsGroupDescribe", "200 members, 1,000 tasks")
async def streams_group(scene: Scene) -> None:
    _, members = await _members(scene, "streams", 200)
    topology = {"subtopologies": [{"subtopology_id": str(number), "source_topics": [it]} for number, it in enumerate(scene.some(1_000))]}
    join = {"topology": topology, "active_tasks": [], "standby_tasks": [], "warmup_tasks": [], **REBALANCE}
    await _rebalance(scene, "Streams", members, [join | {"process_id": f"process-{number}"} for number in range(len(members))])


@case("AlterShareGroupOffsets DescribeShareGroupOffsets DeleteShareGroupOffsets", "1,000 partitions")
async def share_offsets(scene: Scene) -> None:
    (group,), names = await scene.coordinated("share-offsets"), scene.some(1_000)
    await _start_at_zero(scene, group, names)
    await scene.client.call("DescribeShareGroupOffsets", {"groups": [{"group_id": group, "topics": None}]})
    await scene.client.call("DeleteShareGroupOffsets", {"group_id": group, "topics": [{"topic_name": name} for name in names]})


async def _start_at_zero(scene: Scene, group: str, names: list[str]) -> None:
    topics = scene.listed(names, "topic_name", entry=lambda index: {"partition_index": index, "start_offset": 0})
    await scene.client.call_until_accepted("AlterShareGroupOffsets", {"group_id": group, "topics": topics})


@case("ShareGroupHeartbeat ShareGroupDescribe", "200 members, 1,000 partitions")
async def share_group(scene: Scene) -> None:
    _, members = await _members(scene, "share", SHARE_MEMBERS)
    await _rebalance(scene, "Share", members, [{"subscribed_topic_names": scene.some(1_000)}])


@case("ShareFetch ShareAcknowledge", "200 partitions")
async def share_fetch(scene: Scene) -> None:
    group, (member, _) = await _members(scene, "share-fetch", 2)
    names = scene.led[-scene.count(50) :]
    await scene.client.call("Produce", scene.produce(names, single_record_batch(100)))
    await _start_at_zero(scene, group, names)
    fetch = member | {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 50 << 20, "max_records": 500, "batch_size": 500}
    fetch["topics"] = scene.listed(names, "topic_id", entry=lambda index: {"partition_index": index})
    accepted, epoch = [], 0
    async with asyncio.timeout(TIMEOUT_S):
        while not any(topic["partitions"] for topic in accepted):
            response = await scene.client.call("ShareFetch", fetch | {"share_session_epoch": epoch})
            accepted, epoch = [_accept(topic) for topic in response.responses], epoch + 1
    await scene.client.call("ShareAcknowledge", member | {"share_session_epoch": -1, "topics": accepted})


def _accept(topic: object) -> dict:
    batches = [{"first_offset": 0, "last_offset": 0, "acknowledge_types": [1]}]
    acquired = [it.partition_index for it in topic.partitions if it.acquired_records]
    return {"topic_id": topic.topic_id, "partitions": [{"partition_index": it, "acknowledgement_batches": batches} for it in acquired]}


@case("InitProducerId ListTransactions DescribeTransactions", "1,000 producers")
async def many_transactions(scene: Scene) -> None:
    ids = await scene.coordinated("producers", scene.count(1_000), TRANSACTION_KEY)
    # A block of producer ids runs out in between.
    requests = ({"transactional_id": it, "transaction_timeout_ms": 60_000} for it in ids)
    responses = await scene.client.call_all("InitProducerId", requests, ["COORDINATOR_LOAD_IN_PROGRESS"])
    await scene.client.call("ListTransactions", {})
    await scene.client.call(
        "DescribeTransactions", {"transactional_ids": [it for it, one in zip(ids, responses, strict=True) if not one.error_code]}
    )


@case("AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn", "1,000 partitions")
async def large_transaction(scene: Scene) -> None:
    client, names = scene.client, scene.some(1_000)
    (group,), (name,) = await scene.coordinated("transactional"), await scene.coordinated("large", 1, TRANSACTION_KEY)
    start = {"transactional_id": name, "transaction_timeout_ms": 60_000}
    given = await client.call_until_accepted("InitProducerId", start)
    producer = {"transactional_id": name, "producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
    await client.call("AddPartitionsToTxn", {f"v3_and_below_{key}": it for key, it in (producer | {"topics": scene.listed(names)}).items()})
    await client.call("AddOffsetsToTxn", producer | {"group_id": group})
    await client.call("TxnOffsetCommit", producer | {"group_id": group, "topics": _commits(scene, names, "name")})
    await client.call("EndTxn", producer | {"committed": True})
    # This succeeds once all markers are written.
    await client.call_until_accepted("InitProducerId", start)


CASES = (
    offsets,
    many_groups,
    classic_group,
    regex_group,
    mixed_group,
    streams_group,
    share_offsets,
    share_group,
    share_fetch,
    many_transactions,
    large_transaction,
)
