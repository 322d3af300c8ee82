"""Members of a streams group that commit offsets, revoke tasks slowly, outlast their sessions, leave and crash."""

from __future__ import annotations

import asyncio

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.offset_commit import OffsetCommitResponse
from odradek.protocol.messages.offset_fetch import OffsetFetchResponse
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatResponse
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.streams_group_history import MemberView, Ownership, StreamsGroupHistory
from tests.simulator.clients.client import NoResponse
from tests.simulator.clients.cluster_client import ELSEWHERE_OR_LATER
from tests.simulator.cluster_scene import ClusterScene
from tests.support.streams_requests import streams_beat, streams_join, subtopology, tasks_text
from tests.system.conformance.differential.coordinator_logs.requests import commit, fetch_offsets

GROUP = "counter"
SOURCE, REPARTITION, CHANGELOG = "words", "counter-repartition", "counter-changelog"
TOPOLOGY = [subtopology("0", [SOURCE], writes=[REPARTITION]), subtopology("1", reads=[REPARTITION], changelogs=[CHANGELOG])]
SESSION_MS = 2_000
HEARTBEAT_MS = 200
REBALANCE_TIMEOUT_MS = 1_500
LEAVE_EPOCH = -1
FENCED = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND})
REJECTED = FENCED | {ErrorCode.STALE_MEMBER_EPOCH}


def input_of(task: str) -> tuple[str, int]:
    subtopology_id, partition = task.split("_")
    return SOURCE if subtopology_id == "0" else REPARTITION, int(partition)


def _raise_for(error_code: int) -> None:
    if error_code in ELSEWHERE_OR_LATER or error_code == ErrorCode.REQUEST_TIMED_OUT:
        raise NoResponse(ErrorCode(error_code).name)
    if error_code:
        raise BrokenPromise("no unexpected error", f"a streams group member got {ErrorCode(error_code).name}")


class StreamsMember:
    """One stream thread. Like Java's, it keeps its member id when it is fenced, and gets a new one when it restarts."""

    def __init__(self, scene: ClusterScene, name: str, process_id: str, history: StreamsGroupHistory) -> None:
        self._scene = scene
        self._name = self._member_id = name
        self._process_id = process_id
        self._history = history
        self._rng = scene.rng_for(name)
        self._client = scene.client(name, timeout_ms=SESSION_MS // 2)
        self._coordinator: int | None = None
        self._reset()

    def _reset(self) -> None:
        self._epoch = self._revoked_in_epoch = 0
        self._assigned: list[str] = []
        self._standby: list[str] = []
        self._owned: dict[str, Ownership] = {}
        self._revoked: list[Ownership] = []
        self._reported: tuple[str, str] | None = None

    @property
    def view(self) -> MemberView:
        """An active task counts once the member has committed an offset for it."""
        return MemberView(self._process_id, self._epoch, [task for task, it in self._owned.items() if it.confirmed_at], self._standby)

    async def run(self) -> None:
        """Take part in the group until cancelled."""
        while True:
            await asyncio.sleep(self._rng.uniform(0.5, 1.5) * HEARTBEAT_MS / 1_000)
            try:
                requested_at = self._history.tick()
                await self._heartbeat()
                await self._work(requested_at)
                if not self._scene.is_over:
                    await self._misbehave()
            except NoResponse as reason:
                self._scene.note(self._member_id, "got no response", {"reason": reason})
                self._coordinator = self._reported = None

    async def _request(self, request, response_type, version):
        if self._coordinator is None:
            node_id = self._rng.choice(list(self._scene.view.addresses))
            response = await self._client.ask_node(node_id, FindCoordinatorRequest(coordinator_keys=[GROUP]), FindCoordinatorResponse, 6)
            _raise_for(response.coordinators[0].error_code)
            self._coordinator = response.coordinators[0].node_id
        return await self._client.ask_node(self._coordinator, request, response_type, version)

    async def _heartbeat(self) -> None:
        held = " ".join(sorted({*self._owned, *self._assigned})), " ".join(self._standby)
        if self._epoch:
            request = streams_beat(GROUP, self._member_id, self._epoch, *(() if held == self._reported else held))
        else:
            request = streams_join(GROUP, self._member_id, TOPOLOGY, process_id=self._process_id, rebalance_timeout_ms=REBALANCE_TIMEOUT_MS)
        response = await self._request(request, StreamsGroupHeartbeatResponse, 0)
        if self._epoch and response.error_code in FENCED:
            self._scene.note(self._member_id, "is fenced", {"error": ErrorCode(response.error_code).name})
            self._scene.count("fenced members")
            self._reset()
            return
        _raise_for(response.error_code)
        if response.member_epoch < max(self._epoch, 1):
            raise BrokenPromise("epochs never decrease", f"{self._member_id} went from {self._epoch} to {response.member_epoch}")
        self._epoch, self._reported = response.member_epoch, held
        if response.active_tasks is not None:
            self._assigned, self._standby = (sorted(tasks_text(it).split()) for it in (response.active_tasks, response.standby_tasks))
            self._scene.note(self._member_id, "is assigned", {"epoch": self._epoch, "active": self._assigned, "standby": self._standby})

    async def _work(self, requested_at: int) -> None:
        received_at = self._history.tick()
        for task in self._assigned:
            if task not in self._owned:
                self._owned[task] = Ownership(task, self._member_id, self._epoch, await self.fetch_offset(task), requested_at, received_at)
        for task, owner in list(self._owned.items()):
            is_due = task not in self._assigned or not owner.confirmed_at or self._rng.random() < 0.2
            if is_due and (offset := await self._commit(task, self._epoch)) is not None:
                self._history.on_accepted(owner, offset)
            if task not in self._assigned and self._rng.random() < 0.6:
                self._revoked.append(self._owned.pop(task))
                self._revoked_in_epoch = self._epoch
        if self._revoked and self._epoch > self._revoked_in_epoch:
            former = self._revoked.pop()
            self._scene.count("stale commits")
            if await self._commit(former.task, former.epoch) is not None:
                raise BrokenPromise("a former owner cannot commit", f"{former} committed in epoch {self._epoch}")

    async def fetch_offset(self, task: str) -> int:
        topic, partition = input_of(task)
        (group,) = (await self._request(fetch_offsets(GROUP, topic, [partition]), OffsetFetchResponse, 9)).groups
        _raise_for(group.error_code or group.topics[0].partitions[0].error_code)
        return group.topics[0].partitions[0].committed_offset

    async def _commit(self, task: str, epoch: int) -> int | None:
        """Return the committed offset, or None if the coordinator rejected it."""
        (topic, partition), offset = input_of(task), self._history.start_commit(task)
        request = commit(GROUP, topic, {partition: offset}, member_id=self._member_id, epoch=epoch)
        error_code = (await self._request(request, OffsetCommitResponse, 9)).topics[0].partitions[0].error_code
        self._scene.note(self._member_id, "committed", {"task": task, "offset": offset, "epoch": epoch, "error": error_code})
        if error_code in REJECTED:
            self._history.on_rejected(task, offset)
            return None
        _raise_for(error_code)
        self._scene.count("commits")
        return offset

    async def _misbehave(self) -> None:
        chance = self._rng.random()
        if chance < 0.01:
            self._scene.note(self._member_id, "stalls")
            await asyncio.sleep(self._rng.uniform(0.5, 2) * SESSION_MS / 1_000)
            for task, owner in self._owned.items():
                if (offset := await self._commit(task, self._epoch)) is not None:
                    self._history.on_accepted(owner, offset)
        elif chance < 0.035:
            is_graceful, leave = chance > 0.02, streams_beat(GROUP, self._member_id, LEAVE_EPOCH)
            self._scene.note(self._member_id, "leaves" if is_graceful else "crashes")
            self._member_id = f"{self._name}/{self._history.tick()}"
            self._reset()
            if is_graceful:
                await self._request(leave, StreamsGroupHeartbeatResponse, 0)
            await asyncio.sleep(self._rng.uniform(0, 1.5))
