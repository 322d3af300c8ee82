"""Classic groups with dynamic and static members. A JoinGroup that waits for the other members is completed within its step."""

import asyncio

from odradek.protocol.internal_records.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from tests.system.generated_requests.clusters import LONG_MS
from tests.system.generated_requests.sequence import step
from tests.system.generated_requests.steps.groups import GroupRequests, random_member


def _encoded(message):
    data = bytearray(2)
    message.encode(data, 0)
    return bytes(data)


class ClassicGroups(GroupRequests):
    def __init__(self, sequence):
        super().__init__(sequence)
        sequence.situations.add("classic members")
        # Instance ids by member id.
        self._members = {}
        self._generation, self._leaders = 0, []

    async def check_state(self):
        await self.describe_with("DescribeGroups")

    async def _describe(self, client):
        return (await client.call("DescribeGroups", {"groups": [self.sequence.group]}, await self.sequence.coordinator())).groups[0]

    async def _refresh(self):
        """Learn the members from Kafka, because a new coordinator forgets an unfinished rebalance. Return the group's state."""
        group = await self._describe(self.sequence.clients[0])
        if not group.error_code:
            self._members = {member.member_id: member.group_instance_id for member in group.members}
            self.sequence.members = {it: (it, self._generation, instance_id) for it, instance_id in self._members.items()}
        return group.group_state

    def _join_request(self, member_id, instance_id):
        metadata = _encoded(ConsumerProtocolSubscription(self.sequence.topic_names[1:], self.mostly(None, b"changed")))
        names = self.mostly(["range"], ["range", "sticky"], ["sticky", "range"])
        return {
            "group_id": self.sequence.group,
            "session_timeout_ms": LONG_MS,
            "rebalance_timeout_ms": LONG_MS,
            "member_id": member_id,
            "group_instance_id": instance_id,
            "protocol_type": "consumer",
            "protocols": [{"name": name, "metadata": metadata} for name in names],
        }

    def _record_join(self, request, version, node, responses):
        self.sequence.record("JoinGroup", version, node, request, responses)
        response, instance_id = responses[0], request["group_instance_id"]
        if not response.error_code:
            self._generation = response.generation_id
            self._leaders.append(response.leader)
            self._members = {it: other for it, other in self._members.items() if other is None or other != instance_id}
            self._members[response.member_id] = instance_id
            self.sequence.members[response.member_id] = (response.member_id, response.generation_id, instance_id)
        elif response.error_code == "UNKNOWN_MEMBER_ID":
            self._members.pop(request["member_id"], None)

    @step(5)
    async def join(self):
        await self._refresh()
        # In a consumer group, the assignments of several classic members would depend on their random ids.
        size_max = 1 if "consumer members" in self.sequence.situations else 3
        candidates = [*self._members.items(), *(("", instance_id) for instance_id in self._members.values() if instance_id)]
        if len(self._members) < size_max:
            candidates += [("", None), ("", None), ("", self.pick("i-x", "i-y"))]
        member_id, instance_id = self.pick(*candidates)
        node, version = await self.sequence.coordinator(), self.version("JoinGroup", 5 if instance_id else 0)
        request = self._join_request(member_id, instance_id)
        if not member_id and not instance_id and version >= 4:
            response = await self.send("JoinGroup", request, node, version)
            if response.error_code != "MEMBER_ID_REQUIRED":
                return
            request = request | {"member_id": response.member_id}
        await self._rebalance(request, version, node)
        if member_id and member_id not in self._members:
            await self._check_after_join()
        if self.chance(0.8):
            await self.sync()

    async def _rebalance(self, request, version, node):
        clients = self.sequence.clients
        before = {client: await self._describe(client) for client in clients}
        joins = {client: asyncio.create_task(client.call("JoinGroup", request, node, version)) for client in clients}
        others = {it: instance for it, instance in self._members.items() if it != request["member_id"]}
        others = {it: instance for it, instance in others.items() if instance is None or instance != request["group_instance_id"]}

        async def has_arrived(client):
            if joins[client].done() or not others:
                return joins[client].done()
            group = await self._describe(client)
            return group.group_state == "PreparingRebalance" and (group != before[client] or request["member_id"] in self._members)

        try:
            await self.sequence.wait_until(has_arrived, "the coordinator has the JoinGroup request")
            pending = [(request, version, asyncio.gather(*joins.values()))]
            if not any(join.done() for join in joins.values()):
                await self.heartbeat()
                for member_id, instance_id in others.items():
                    rejoin, own_version = self._join_request(member_id, instance_id), self.version("JoinGroup", 5 if instance_id else 0)
                    pending.append(
                        (rejoin, own_version, asyncio.gather(*(it.call("JoinGroup", rejoin, node, own_version) for it in clients)))
                    )
            for sent, sent_version, responses in pending:
                self._record_join(sent, sent_version, node, await responses)
        finally:
            for join in joins.values():
                join.cancel()

    @step(1)
    async def join_invalid(self):
        fault = self.pick({"group_id": ""}, {"session_timeout_ms": 1}, {"session_timeout_ms": LONG_MS + 1}, {"protocols": []}, {})
        if not fault and self._members and "consumer members" in self.sequence.situations:
            # A consumer group would accept the unknown id as a second classic member; see `join`.
            return
        request = self._join_request("unknown", self.pick(None, "i-x")) | fault
        error = (await self.send("JoinGroup", request, await self.node())).error_code
        if not error:
            self._members["unknown"] = None
        elif error == "UNKNOWN_MEMBER_ID":
            await self._check_after_join()

    async def _check_after_join(self):
        """Check that the group still exists. Kafka's queries would not show a change that it made only in memory."""
        node = await self.sequence.coordinator()
        await self.send("OffsetDelete", {"group_id": self.sequence.group}, node, 0, situations=["after an unknown member joined"])

    def _identity(self):
        fields = zip(("member_id", "generation_id", "group_instance_id"), random_member(self.sequence), strict=True)
        return {"group_id": self.mostly(self.group_id(), ""), **dict(fields)}

    @step(2)
    async def sync(self):
        state, request = await self._refresh(), self._identity()
        if state == "CompletingRebalance":
            # A follower would wait for the leader.
            request |= {"member_id": self._leaders[-1], "group_instance_id": self._members.get(self._leaders[-1])}
        assignments = [
            {"member_id": member_id, "assignment": _encoded(ConsumerProtocolAssignment())}
            for member_id in self._members
            if self.chance(0.9)
        ]
        protocol = {"protocol_type": self.mostly("consumer", None, "connect"), "protocol_name": self.mostly("range", None, "sticky")}
        await self.send("SyncGroup", request | protocol | {"assignments": assignments}, await self.node())

    @step(4)
    async def heartbeat(self):
        await self.send("Heartbeat", self._identity(), await self.node())

    @step(1.5)
    async def leave(self):
        await self._refresh()
        # The successor of a leader depends on the hashes of the member ids, unless only one member is left.
        candidates = [it for it in self._members if len(self._members) < 3 or (it not in self._leaders and not self._members[it])]
        await self._leave([self.mostly(self.pick(*candidates or ["unknown"]), "unknown")], self.version("LeaveGroup"))

    async def leave_all(self):
        await self._refresh()
        await self._leave(list(self._members) or ["unknown"], self.version("LeaveGroup", 3))

    async def _leave(self, member_ids, version):
        members = [{"member_id": it, "group_instance_id": self._members.pop(it, None)} for it in member_ids]
        for member in members:
            self.sequence.members.pop(member["member_id"], None)
            if member["group_instance_id"] and self.chance(0.5):
                member["member_id"] = ""
        request = {"group_id": self.sequence.group, "member_id": member_ids[0], "members": members}
        await self.send("LeaveGroup", request, await self.sequence.coordinator(), version)

    @step(1)
    async def describe(self):
        await self.check_state()
