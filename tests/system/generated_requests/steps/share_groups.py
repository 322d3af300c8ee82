"""Share group membership and offsets (KIP-932)."""

from tests.system.generated_requests.sequence import step
from tests.system.generated_requests.steps.heartbeats import HeartbeatGroups


async def wait_for_share_state(sequence, group_id):
    """Wait until the subscribed partitions are initialized, which both products do after they respond to a heartbeat."""
    node = await sequence.coordinator(group_id)
    group = (await sequence.clients[0].call("ShareGroupDescribe", {"group_ids": [group_id]}, node)).groups[0]
    names = {name for member in group.members for name in member.subscribed_topic_names}

    async def is_initialized(client):
        response = await client.call("DescribeShareGroupOffsets", {"groups": [{"group_id": group_id, "topics": None}]}, node)
        counts = {topic.topic_name: len(topic.partitions) for topic in response.groups[0].topics}
        return all(counts.get(name, 0) >= len(sequence.partitions_of(name)) for name in names)

    await sequence.wait_until(is_initialized, "the share partitions are initialized")


class ShareGroups(HeartbeatGroups):
    KIND = "Share"

    async def set_up(self):
        if self.chance(0.5):
            self.sequence.situations.add("several share members")
        else:
            self.member_ids = ("a",)

    async def check_state(self):
        await super().check_state()
        await self.describe_offsets()

    def join_fields(self, member_id):
        return {"subscribed_topic_names": self.mostly(self.some(self.sequence.topic_names), [self.sequence.topic()])}

    def changed_fields(self):
        return self.mostly(self.pick(self.join_fields(""), {"rack_id": "r"}), {"subscribed_topic_names": []})

    def invalid_fields(self):
        return {"member_id": ""}, {"subscribed_topic_names": None}, {"subscribed_topic_names": []}, {"member_epoch": -2}

    def acknowledgement(self, member_id):
        return {}

    async def call(self, request, **options):
        view = (lambda response: response.pop("assignment", None)) if len(self.member_ids) > 1 else None
        response = await super().call(request, view=view, **options)
        if response.member_epoch > 0:
            await wait_for_share_state(self.sequence, self.sequence.group)
        return response

    @step(3)
    async def describe_offsets(self):
        name = self.sequence.topic()
        # For an unknown partition of a known topic, Kafka responds only after long retries.
        indexes = self.some(range(len(self.sequence.partitions_of(name)) or 1))
        topics = self.pick(None, [{"topic_name": name, "partitions": indexes}])
        await self.query("DescribeShareGroupOffsets", {"groups": [{"group_id": self.group_id(), "topics": topics}]}, await self.node())

    @step(2)
    async def alter_offsets(self):
        if self.chance(0.6):
            await self.leave_all()
        name = self.sequence.topic()
        partitions = [{"partition_index": abs(index), "start_offset": self.pick(0, 0, 3)} for index in self.sequence.indexes(name)]
        request = {"group_id": self.mostly(self.group_id(), ""), "topics": [{"topic_name": name, "partitions": partitions}]}
        response = await self.send("AlterShareGroupOffsets", request, await self.node())
        if not response.error_code and all(it.error_code for topic in response.responses for it in topic.partitions):
            # Only Kafka creates a missing group for such a request. Deleting the group makes the states equal again.
            deletion, node = {"groups_names": [request["group_id"]]}, await self.sequence.coordinator(request["group_id"])
            responses = await self.sequence.on_both(lambda client: client.call("DeleteGroups", deletion, node, 2))
            self.sequence.record("DeleteGroups", 2, node, deletion, responses, ["after altering no partition"])

    @step(1)
    async def delete_offsets(self):
        if self.chance(0.6):
            await self.leave_all()
        request = {"group_id": self.mostly(self.group_id(), ""), "topics": self.mostly([{"topic_name": self.sequence.topic()}], [])}
        await self.send("DeleteShareGroupOffsets", request, await self.node())
