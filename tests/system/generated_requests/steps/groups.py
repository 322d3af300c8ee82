"""Requests that apply to a group of any type: describing, listing and deleting it, and its committed offsets."""

from tests.system.generated_requests.messages import errors_in
from tests.system.generated_requests.sequence import Generator, step

DESCRIBE_APIS = ("DescribeGroups", "ConsumerGroupDescribe", "ShareGroupDescribe", "StreamsGroupDescribe")


def random_member(sequence):
    """Return a member id, epoch and instance id for a commit."""
    member_id, epoch, instance_id = sequence.mostly(sequence.pick(*sequence.members.values() or [("", -1, None)]), ("", -1, None))
    return sequence.mostly(member_id, "unknown"), sequence.mostly(epoch, epoch - 1, epoch + 1), sequence.mostly(instance_id, None, "i-a")


def oversized_metadata(kafka, _):
    return ["oversized metadata"] * ("OFFSET_METADATA_TOO_LARGE" in errors_in(kafka))


def random_offsets(sequence, name):
    """The first offset's metadata is never too large: after a commit that stores nothing, Kafka has a group that is in no log."""
    return [
        {
            "partition_index": index,
            "committed_offset": sequence.mostly(sequence.random.randrange(100), -1, -2, 2**63 - 1),
            "committed_leader_epoch": sequence.pick(-1, 0, 3),
            "committed_metadata": sequence.mostly(sequence.pick("", "é", None), "x" * (4096 + position), "é" * 4096),
        }
        for position, index in enumerate(sequence.indexes(name))
    ]


def without_share_placement(response):
    """Which member gets which share partition depends on the hashes of topic ids. `Assignors` compares the balance."""
    for group in response.groups:
        for member in group.members:
            del member["assignment"]


class GroupRequests(Generator):
    def group_id(self):
        return self.mostly(self.sequence.group, self.sequence.group, f"{self.sequence.name}-other")

    async def node(self):
        return self.sequence.mostly_to(await self.sequence.coordinator())

    async def describe_with(self, api, group_ids=None):
        field = "groups" if api == "DescribeGroups" else "group_ids"
        request = {field: group_ids or [self.sequence.group], "include_authorized_operations": self.chance(0.3)}
        if api == "StreamsGroupDescribe":
            # Kafka loses the descriptions with its coordinator and never requests them again.
            request["include_topology_description"] = self.chance(0.5) and not self.sequence.has_lost_broker
        is_shared = api == "ShareGroupDescribe" and "several share members" in self.sequence.situations
        return await self.query(api, request, await self.sequence.coordinator(), view=without_share_placement if is_shared else None)


class Groups(GroupRequests):
    @step(3)
    async def describe(self):
        await self.describe_with(self.pick(*DESCRIBE_APIS), [self.mostly(self.group_id(), "")])

    @step(1)
    async def list_groups(self):
        request = {
            "states_filter": self.pick(
                [], self.some(("Stable", "empty", "Reconciling", "Assigning", "NotReady", "not_ready", "PreparingRebalance"), 3)
            ),
            "types_filter": self.pick([], self.some(("classic", "Consumer", "share", "streams", "unknown"), 3)),
        }
        await self.query(
            "ListGroups", request, await self.node(), view=self.sequence.only_own("groups", "group_id"), situations=request["states_filter"]
        )

    @step(2)
    async def delete(self):
        if self.chance(0.5):
            for generator in self.sequence.generators.values():
                if hasattr(generator, "leave_all"):
                    await generator.leave_all()
        response = await self.send("DeleteGroups", {"groups_names": [self.group_id()] * self.mostly(1, 2)}, await self.node())
        if not response.results[0].error_code:
            self.sequence.situations.add("group deleted")


def _is_simple_group(kafka, _):
    return ["simple group without offsets"] * (kafka.groups[0].protocol_type == "")


class Offsets(GroupRequests):
    async def after_event(self):
        for group_id in (self.sequence.group, f"{self.sequence.name}-other"):
            if not (await self._fetch_all(group_id, 7)).topics:
                node = await self.sequence.coordinator(group_id)
                await self.query("DescribeGroups", {"groups": [group_id]}, node, 5, situations=_is_simple_group)

    async def check_state(self):
        await self._fetch_all(self.sequence.group, self.version("OffsetFetch", 2))

    async def _fetch_all(self, group_id, version):
        group = {"group_id": group_id, "topics": None}
        return await self.query("OffsetFetch", group | {"groups": [group]}, await self.sequence.coordinator(group_id), version)

    def _names(self):
        return sorted({self.sequence.topic() for _ in range(2)})

    @step(5)
    async def commit(self):
        sequence = self.sequence
        member = dict(zip(("member_id", "generation_id_or_member_epoch", "group_instance_id"), random_member(sequence), strict=True))
        topics = [
            {"name": name, "topic_id": sequence.topic_id(name), "partitions": random_offsets(sequence, name)} for name in self._names()
        ]
        version = self.version("OffsetCommit", self.pick(0, 9))
        request = {"group_id": self.group_id(), **member, "topics": topics}
        anonymous = [] if member["member_id"] else ["no member id"]
        node = await self.node()
        await self.send("OffsetCommit", request, node, version, situations=lambda *responses: oversized_metadata(*responses) + anonymous)

    @step(4)
    async def fetch(self):
        topics = [{"name": name, "partition_indexes": self.sequence.indexes(name)} for name in self._names()]
        member_id, epoch, _ = self.pick(random_member(self.sequence), (None, -1, None))
        request = {"group_id": self.group_id(), "topics": self.pick(topics, topics, None)}
        with_ids = request["topics"] and [topic | {"topic_id": self.sequence.topic_id(topic["name"])} for topic in topics]
        group = request | {"member_id": member_id, "member_epoch": epoch, "topics": with_ids}
        await self.query("OffsetFetch", request | {"groups": [group], "require_stable": self.chance(0.5)}, await self.node())

    @step(1)
    async def delete(self):
        topics = [{"name": name, "partitions": [{"partition_index": it} for it in self.sequence.indexes(name)]} for name in self._names()]
        await self.send("OffsetDelete", {"group_id": self.group_id(), "topics": topics}, await self.node())
