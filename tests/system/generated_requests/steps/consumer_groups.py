"""Consumer groups (KIP-848). The members use the range assignor, whose result does not depend on topic ids."""

from tests.system.generated_requests.clusters import LONG_MS
from tests.system.generated_requests.sequence import step
from tests.system.generated_requests.steps.configs import GROUP, set_config
from tests.system.generated_requests.steps.heartbeats import LEAVE_TEMPORARILY, HeartbeatGroups


class ConsumerGroups(HeartbeatGroups):
    KIND = "Consumer"
    member_ids = ("a", "b", "c", "d")

    def _topics(self):
        names = self.sequence.topic_names
        # Classic members read the second topic. Sharing it would make the assignment depend on their random ids.
        return names[:1] if "classic members" in self.sequence.situations else self.mostly(self.some(names), [], [self.sequence.topic()])

    def join_fields(self, member_id):
        return {
            # Members c and d are two incarnations of one static member.
            "instance_id": "i-a" if member_id in "cd" else None,
            "rebalance_timeout_ms": LONG_MS,
            "subscribed_topic_names": self._topics(),
            "server_assignor": "range",
            "topic_partitions": [],
        }

    def changed_fields(self):
        return self.pick(
            {"subscribed_topic_names": self._topics()}, {"rack_id": self.pick("r1", "r2")}, {"rebalance_timeout_ms": LONG_MS - 1}
        )

    def invalid_fields(self):
        return (
            {"instance_id": ""},
            {"rebalance_timeout_ms": -1},
            {"subscribed_topic_names": None},
            {"subscribed_topic_regex": "("},
            {"server_assignor": "unknown"},
            {"topic_partitions": None},
            {"member_epoch": LEAVE_TEMPORARILY},
        )

    async def call(self, request, **options):
        response = await super().call(request, **options)
        if request.get("subscribed_topic_names") == [] and not response.error_code:
            describe, node = {"group_ids": [self.sequence.group]}, await self.sequence.coordinator()
            await self.query("ConsumerGroupDescribe", describe, node, 1, situations=["member without topics"])
        return response

    @step(1)
    async def leave_temporarily(self):
        await self.call({"member_id": self.pick("c", "d"), "member_epoch": LEAVE_TEMPORARILY, "instance_id": "i-a"})

    @step(0.3)
    async def remove_static_member(self):
        request = {"group_id": self.sequence.group, "members": [{"group_instance_id": "i-a"}]}
        await self.send("LeaveGroup", request, await self.node(), self.version("LeaveGroup", 3))

    @step(0.2)
    async def configure(self):
        await set_config(self.sequence, GROUP, self.sequence.group, "consumer.heartbeat.interval.ms", self.pick("6000", "7000"))
