"""Streams groups (KIP-1071) with three members in two processes, whose assignments are compared exactly."""

import time

from tests.system.generated_requests.clusters import LONG_MS
from tests.system.generated_requests.sequence import step
from tests.system.generated_requests.steps.configs import GROUP, set_config
from tests.system.generated_requests.steps.heartbeats import LEAVE_TEMPORARILY, HeartbeatGroups, owned_after
from tests.system.generated_requests.steps.topics import without_placement

MISSING_INTERNAL_TOPICS = 3
# Kafka's assignor breaks ties in hash order. The Java hashes of these ids are in the order of their members.
PROCESS_IDS = {"a": "0", "b": "1", "c": "1"}
NO_TASKS = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
SOURCE, PROCESSOR, SINK = 1, 2, 3
# Kafka requests a topology description again after 30 seconds, give or take a fifth.
DESCRIPTION_PAUSE_S_MIN = 24


class StreamsGroups(HeartbeatGroups):
    KIND = "Streams"

    async def set_up(self):
        sources, name = self.some(self.sequence.topic_names), self.sequence.name
        first = {"subtopology_id": "0", "source_topics": sources}
        self._subtopologies, self._internal = [first], []
        if self.chance(0.8):
            configs = [{"key": "cleanup.policy", "value": "compact"}]
            first["state_changelog_topics"] = [{"name": f"{name}-changelog", "topic_configs": configs}]
            self._internal.append({"name": f"{name}-changelog"})
        if self.chance(0.2):
            first["copartition_groups"] = [{"source_topics": list(range(len(sources)))}]
        if self.chance(0.4):
            first["repartition_sink_topics"] = [f"{name}-repartition"]
            repartition = {"name": f"{name}-repartition", "partitions": self.pick(0, 2)}
            self._subtopologies.append({"subtopology_id": "1", "repartition_source_topics": [repartition]})
            self._internal.append({"name": f"{name}-repartition"})
        self._has_kept_epoch = {}
        self._first_request_s = None
        # The assignment epoch in which a member last used the instance id of another.
        self._relabeled_epoch = None
        self._instance_ids = {member_id: f"i-{member_id}" for member_id in self.member_ids if self.chance(0.3)}
        self._has_endpoints = self.chance(0.3)
        if self._has_endpoints:
            self.sequence.situations.add("user endpoints")

    def join_fields(self, member_id):
        return NO_TASKS | {
            "rebalance_timeout_ms": LONG_MS,
            "topology": {"epoch": self.mostly(1, 0, 2) if self.epochs else 1, "subtopologies": self._subtopologies},
            "process_id": PROCESS_IDS[member_id],
            **(self._task_offsets() if self.chance(0.2) else {}),
            "user_endpoint": {"host": member_id, "port": 80}
            if self._has_endpoints and self.owned.get("a", {}).get("active_tasks")
            else None,
        }

    def _task_offsets(self):
        """Random offsets, because Kafka breaks ties between equal ones in hash order."""
        tasks = self.mostly(self.some([("0", 0), ("0", 1), ("1", 0), ("9", 5)], 3), [], [("0", 0)] * 2)
        offsets = [{"subtopology_id": key, "partition": index, "offset": self.sequence.random.randrange(10**6)} for key, index in tasks]
        return dict.fromkeys(self.some(("task_offsets", "task_end_offsets")), offsets)

    def changed_fields(self):
        if self.chance(0.3):
            return self._task_offsets()
        tags = {"client_tags": [{"key": "zone", "value": self.pick("1", "2")}]}
        return self.mostly(self.pick(tags, {"rack_id": "r"}, {"endpoint_information_epoch": 1}, NO_TASKS), {"shutdown_application": True})

    def invalid_fields(self):
        sources = ({"source_topics": ["__consumer_offsets"]}, {"source_topics": ["a b"]}, {"source_topic_regex": ["a.*"]})
        return (
            {"member_id": ""},
            {"instance_id": ""},
            {"member_epoch": LEAVE_TEMPORARILY, "topology": None, "instance_id": self.pick(None, "unknown")},
            {"rebalance_timeout_ms": -1},
            {"topology": None},
            {"standby_tasks": None},
            {"active_tasks": [{"subtopology_id": "0", "partitions": [0]}]},
            {"topology": {"subtopologies": [{"subtopology_id": "0"} | self.pick(*sources)]}},
        )

    async def call(self, request, situations=()):
        member_id = request["member_id"]
        request = {"instance_id": self.mostly(self._instance_ids.get(member_id), None, "i-a")} | request
        epoch = self.epochs.get(member_id)
        has_other_tasks = "active_tasks" in request and request | self.owned.get(member_id, {}) != request
        # The current epoch proves that the member has its tasks, unless they can have changed within that epoch.
        if has_other_tasks and (request["member_epoch"] != epoch or self._has_kept_epoch.get(member_id)):
            situations = [*situations, "response possibly lost"]
        if request["member_epoch"] > 0 and "active_tasks" in request and not has_other_tasks:
            situations = [*situations, "valid tasks reported"]
        is_replacing = request["instance_id"] is not None and request["instance_id"] != self._instance_ids.get(member_id)
        if is_replacing and request["member_epoch"] == 0 and epoch is not None:
            situations = [*situations, "member rejoins with another instance id"]
        if not self.epochs:
            situations = [*situations, "first member"]
        if {"b", "c"} <= {member_id, *self.epochs}:
            self.sequence.situations.add("two members in one process")
        sent_s = time.monotonic()

        async def all_situations(kafka, odradek):
            has_waited = self._first_request_s is not None and time.monotonic() - self._first_request_s >= DESCRIPTION_PAUSE_S_MIN
            pauses = ["description pause may be over"] * has_waited
            is_relabeled = self._relabeled_epoch is not None and self._relabeled_epoch == await self._assignment_epoch()
            relabeling = ["instance id was taken"] * is_relabeled
            return [*situations, *pauses, *relabeling, *await self._causes_of_lone_assignment(member_id, kafka, odradek)]

        response = await super().call(request, situations=all_situations)
        if response.error_code in ("FENCED_INSTANCE_ID", "UNRELEASED_INSTANCE_ID"):
            self._relabeled_epoch = await self._assignment_epoch()
        if self._first_request_s is None and response.get("topology_description_required"):
            self._first_request_s = sent_s
        if not response.error_code:
            self._has_kept_epoch[member_id] = response.member_epoch == epoch

        async def has_internal_topics(client):
            return not any(topic.error_code for topic in (await client.call("Metadata", {"topics": self._internal})).topics)

        if any(status.status_code == MISSING_INTERNAL_TOPICS for status in response.status or ()):
            await self.sequence.wait_until(has_internal_topics, "the internal topics exist")
            await self.sequence.wait_for_metadata()
            await self.query("Metadata", {"topics": self._internal}, view=without_placement)
        return response

    async def _assignment_epoch(self):
        request, node = {"group_ids": [self.sequence.group]}, await self.sequence.coordinator()
        return (await self.sequence.clients[0].call("StreamsGroupDescribe", request, node)).groups[0].assignment_epoch

    async def _causes_of_lone_assignment(self, member_id, kafka, odradek):
        """Explains why only one of the two heartbeat responses has tasks."""
        assignments = [assignment for assignment in map(owned_after, (kafka, odradek)) if assignment]
        if len(assignments) != 1 or kafka.error_code or odradek.error_code:
            return []
        (assignment,) = assignments
        if assignment | {"standby_tasks": []} == NO_TASKS | self.owned.get(member_id, {}) | {"standby_tasks": []}:
            return ["same active tasks"]
        request = {"group_ids": [self.sequence.group]}
        (group,) = (await self.sequence.clients[0].call("StreamsGroupDescribe", request, await self.sequence.coordinator())).groups
        member = next((member for member in group.members if member.member_id == member_id), None)
        is_unmet = member is not None and member.assignment != member.target_assignment == assignment
        return ["Kafka is stable without its target"] * (is_unmet and group.group_state == "Stable")

    @step(1)
    async def change_standby_replicas(self):
        await set_config(self.sequence, GROUP, self.sequence.group, "streams.num.standby.replicas", self.pick("0", "1", "1", "2"))

    @step(0.5)
    async def change_rack_aware_tags(self):
        await set_config(self.sequence, GROUP, self.sequence.group, "streams.rack.aware.assignment.tags", self.pick("zone", "zone,row", ""))

    @step(1.5)
    async def leave_temporarily(self):
        """The member rejoins with its own id, or another member takes over the instance id."""
        await self.call({"member_id": self.pick(*self._instance_ids or self.member_ids), "member_epoch": LEAVE_TEMPORARILY})

    @step(1.5)
    async def update_description(self):
        def node(name, node_type, *successors):
            fields = {"source_topics": ["t", "s", "t"], "stores": ["store"], "sink_topic": self.pick("out", None)}
            return {"name": name, "node_type": self.mostly(node_type, 0, SINK, 4), "successors": list(successors)} | fields

        description = {
            "subtopologies": [{"subtopology_id": "0", "nodes": [node("in", SOURCE, "map"), node("map", PROCESSOR, "é"), node("é", SINK)]}],
            "global_stores": [{"source": node("table", SOURCE, "load"), "processor": node("load", PROCESSOR)}] * self.pick(0, 1),
        }
        request = {
            "group_id": self.mostly(self.group_id(), ""),
            "member_id": self.mostly(self.pick(*self.member_ids), ""),
            "topology_epoch": self.mostly(1, 0, 2),
            "topology_description": description,
        }
        await self.send("StreamsGroupTopologyDescriptionUpdate", request, await self.node())
