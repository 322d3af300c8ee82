"""Groups of up to five members, whose assignors break ties by hash order.

After each change, the members heartbeat in each cluster until the group is stable. Then the epochs, the assigned partitions or tasks, and
the balance are compared, but not which member has what.
"""

from collections import Counter

from tests.system.generated_requests.clusters import LONG_MS
from tests.system.generated_requests.messages import Fields
from tests.system.generated_requests.sequence import Generator, step
from tests.system.generated_requests.steps.configs import GROUP, set_config
from tests.system.generated_requests.steps.heartbeats import JOIN, LEAVE, owned_after
from tests.system.generated_requests.steps.share_groups import wait_for_share_state
from tests.system.generated_requests.steps.streams_groups import NO_TASKS

# Enough to compute a target, revoke, acknowledge that, and assign.
HEARTBEAT_ROUNDS = 4


class Assignors(Generator):
    async def set_up(self):
        self._kind = self.pick("Consumer", "Share", "Streams")
        # For each cluster and member, the epoch and the assignment.
        self._members = {client: {} for client in self.sequence.clients}

    def _join_fields(self, member_id):
        names = self.sequence.topic_names
        if self._kind == "Share":
            return {"subscribed_topic_names": names}
        if self._kind == "Consumer":
            return {"subscribed_topic_names": names, "rebalance_timeout_ms": LONG_MS, "topic_partitions": []}
        subtopologies = [{"subtopology_id": name, "source_topics": [name], "state_changelog_topics": [{"name": name}]} for name in names]
        return NO_TASKS | {"rebalance_timeout_ms": LONG_MS, "process_id": member_id, "topology": {"subtopologies": subtopologies}}

    async def _heartbeat(self, client, member_id, fields):
        request, members = {"group_id": self.sequence.group, "member_id": member_id} | fields, self._members[client]
        response = await client.call(f"{self._kind}GroupHeartbeat", request, await self.sequence.coordinator())
        if response.member_epoch == LEAVE:
            del members[member_id]
        elif not response.error_code:
            members[member_id] = (response.member_epoch, owned_after(response) or members[member_id][1])
        return response.error_code

    async def _round(self, client):
        members = list(self._members[client].items())
        return {
            await self._heartbeat(client, it, {"member_epoch": epoch} | ({} if self._kind == "Share" else owned))
            for it, (epoch, owned) in members
        }

    @step(1)
    async def change(self):
        member_id = self.pick(*"abcde")
        if self._kind == "Streams" and self.chance(0.3):
            await set_config(self.sequence, GROUP, self.sequence.group, "streams.num.standby.replicas", self.pick("0", "1", "2"))
            fields = {}
        else:
            is_member = member_id in self._members[self.sequence.clients[0]]
            fields = {"member_epoch": LEAVE} if is_member else {"member_epoch": JOIN} | self._join_fields(member_id)
            await self.sequence.on_both(lambda client: self._heartbeat(client, member_id, fields))
        for _ in range(HEARTBEAT_ROUNDS):
            errors = await self.sequence.on_both(self._round)
            if self._kind == "Share" and errors[0] == {None}:
                await wait_for_share_state(self.sequence, self.sequence.group)
        summaries = [_summary(members, found) for members, found in zip(self._members.values(), errors, strict=True)]
        situations = ["valid tasks reported"] + ["partitions shared by all members"] * _shares_partitions(summaries[1])
        self.sequence.record(f"{self._kind}Assignment", 0, "any", {member_id: fields}, summaries, situations)


def _shares_partitions(summary):
    counts = summary.topic_partitions_per_member
    return len(counts) > len(summary.topic_partitions) and set(counts) <= {1, 2}


def _summary(members, errors):
    summary = Fields(error_code=min(filter(None, errors), default=None), epochs=sorted(epoch for epoch, _ in members.values()))
    for role in ("topic_partitions", "active_tasks", "standby_tasks"):
        held = [
            [(entry.topic_id or entry.subtopology_id, index) for entry in owned.get(role, ()) for index in entry.partitions]
            for _, owned in members.values()
        ]
        owners = Counter(partition for partitions in held for partition in partitions)
        summary[role], summary[f"{role}_owners"] = sorted(owners), sorted(owners.values())
        if role != "standby_tasks":
            summary[f"{role}_per_member"] = sorted(map(len, held))
    return summary
