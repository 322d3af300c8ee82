"""What the members of consumer, share and streams groups have in common: they join, heartbeat and leave through one API."""

from tests.system.generated_requests.sequence import step
from tests.system.generated_requests.steps.groups import GroupRequests

JOIN, LEAVE, LEAVE_TEMPORARILY = 0, -1, -2


def owned_after(response):
    """Return the request fields with which a member acknowledges the assignment in a response."""
    if response.assignment is not None:
        return dict(response.assignment)
    return {role: response[role] for role in ("active_tasks", "standby_tasks", "warmup_tasks") if response.get(role) is not None}


class HeartbeatGroups(GroupRequests):
    """A subclass sets KIND, and provides the fields of a join, of a later change and of an invalid request."""

    KIND = ""
    member_ids = ("a", "b", "c")

    def __init__(self, sequence):
        super().__init__(sequence)
        sequence.situations.add(f"{self.KIND.lower()} members")
        # `owned` also keeps former members, which may still be in the group.
        self.epochs, self.owned = {}, {}

    async def check_state(self):
        await self.describe_with(f"{self.KIND}GroupDescribe")

    async def call(self, request, **options):
        member_id = request["member_id"]
        response = await self.send(f"{self.KIND}GroupHeartbeat", {"group_id": self.sequence.group} | request, await self.node(), **options)
        if response.error_code in ("UNKNOWN_MEMBER_ID", "GROUP_ID_NOT_FOUND") or response.member_epoch < 0:
            self.epochs.pop(member_id, None)
            self.sequence.members.pop(member_id, None)
        elif not response.error_code:
            self.epochs[member_id] = response.member_epoch
            self.owned[member_id] = owned_after(response) or self.owned.get(member_id, {})
            self.sequence.members[member_id] = (member_id, response.member_epoch, None)
        return response

    def acknowledgement(self, member_id):
        return self.owned[member_id]

    @step(12)
    async def heartbeat(self):
        member_id = self.pick(*self.member_ids)
        if member_id not in self.epochs or self.chance(0.04):
            await self._join(member_id, {})
            return
        known = self.epochs[member_id]
        epoch = self.mostly(known, max(known - 1, 1), known + 1)
        report = self.acknowledgement(member_id) if self.chance(0.7) else {}
        fields = report | (self.changed_fields() if self.chance(0.15) else {})
        situations = ["old epoch"] * (epoch < known) + ["no report"] * (not report)
        await self.call({"member_id": member_id, "member_epoch": epoch} | fields, situations=situations)

    async def _join(self, member_id, fault):
        request = {"member_id": member_id, "member_epoch": JOIN} | self.join_fields(member_id) | fault
        await self.call(request, situations=["repeated join"] * (member_id in self.owned))

    @step(1)
    async def heartbeat_invalid(self):
        fault = self.pick({"group_id": ""}, {"member_epoch": -3}, {"member_epoch": 99}, {"rack_id": ""}, *self.invalid_fields())
        await self._join("a", fault)

    @step(1.5)
    async def leave(self):
        await self.call({"member_id": self.pick(*self.member_ids), "member_epoch": LEAVE})

    async def leave_all(self):
        for member_id in list(self.epochs):
            await self.call({"member_id": member_id, "member_epoch": LEAVE})

    @step(2)
    async def describe(self):
        await self.check_state()
