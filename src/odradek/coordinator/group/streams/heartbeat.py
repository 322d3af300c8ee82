"""One StreamsGroupHeartbeat of a member that joins or stays (KIP-1071, `GroupMetadataManager.streamsGroupHeartbeat`).

The steps are: update the member, store or compare the topology, check the topics, bump the group epoch if anything changed, compute the
target assignment if one is due, and reconcile the member. They only produce records and a response. `streams_groups` finds the group and
manages the deadlines.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.group import settings as config
from odradek.config.settings import Settings
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.consumer.group import NO_EPOCH
from odradek.coordinator.group.member_report import is_assignment_in_doubt, next_report
from odradek.coordinator.group.streams import records as streams_records
from odradek.coordinator.group.streams.configured_topology import ConfiguredTopology
from odradek.coordinator.group.streams.endpoints import endpoints_of
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.member import (
    JOIN_EPOCH,
    NO_TASKS,
    NO_TIMEOUT,
    STATIC_LEAVE_EPOCH,
    MemberState,
    StreamsMember,
    Tasks,
    by_subtopology,
    tasks_of,
)
from odradek.coordinator.group.streams.reconciliation import reconcile
from odradek.coordinator.group.streams.static_members import affects_assignment, current_static_member, successor_of
from odradek.coordinator.group.streams.status import StatusCode
from odradek.coordinator.group.streams.sticky_assignor import Candidate, assign_sticky
from odradek.coordinator.group.streams.task_offsets import NO_OFFSETS
from odradek.coordinator.group.streams.topology import Topology
from odradek.coordinator.record import CoordinatorRecord
from odradek.protocol.messages.streams_group_heartbeat import (
    Status,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds,
)

STANDBY_REPLICAS: Final = "num.standby.replicas"
RACK_AWARE_TAGS: Final = "rack.aware.assignment.tags"
MISSING_CLIENT_TAGS_SINCE_VERSION: Final = 1


@final
class Heartbeat:
    """The working state of one heartbeat. Every method can raise RequestRefused, except `respond`, the only one that changes the group."""

    def __init__(self, group: StreamsGroup, request: StreamsGroupHeartbeatRequest, caller: Caller, configs: Settings) -> None:
        self._group = group
        self._request = request
        self._configs = configs
        self._api_version = caller.api_version
        self._statuses: list[Status] = []
        self._owned = _owned_tasks(request)
        self.records: list[CoordinatorRecord] = []
        # The id under which the group knows the member. It differs from the request's if a static member is being replaced.
        self.former_id = request.member_id
        # The member before and after the request.
        self.before = self._known_member()
        self._member_report = next_report(group.reports.get(request.member_id), request.member_epoch, self._owned)
        self._is_in_doubt = is_assignment_in_doubt(self._member_report, self.before.epoch, self.before.previous_epoch, self.before.assigned)
        self.member = _updated(self.before, request, caller)
        if self.member.metadata != self.before.metadata:
            self.records.append(streams_records.member_metadata(group.group_id, self.member))
        self.topology = self._agreed_topology()
        self._offsets = group.task_offsets.get(request.member_id, NO_OFFSETS)

    def _known_member(self) -> StreamsMember:
        """Fence a wrong epoch. The previous epoch is accepted (the response was lost) if the member owns only assigned tasks."""
        member_id, received = self._request.member_id, self._request.member_epoch
        instance_id = self._request.instance_id
        member = self._group.members.get(member_id)
        if received == JOIN_EPOCH:
            former = self._group.static_member(instance_id)
            if former is None:
                return member or StreamsMember(member_id=member_id)
            if former.member_id == member_id and former.epoch != STATIC_LEAVE_EPOCH:
                # The member has lost the response to its join, or was fenced. Apache Kafka rejects it, which is fatal for its clients.
                return former
            self.former_id = former.member_id
            successor, self.records = successor_of(self._group, former, member_id)
            return successor
        if instance_id is not None:
            member = current_static_member(self._group, member_id, instance_id)
        if member is None:
            raise RequestRefused(ErrorCode.UNKNOWN_MEMBER_ID, f"Member {member_id} is not a member of group {self._group.group_id}.")
        is_retry = received == member.previous_epoch and self._owned is not None and not self._owned - member.assigned
        if received == member.epoch or (received < member.epoch and is_retry):
            return member
        raise RequestRefused(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"The streams group member has a {'greater' if received > member.epoch else 'smaller'} member epoch ({received}) than the one "
            f"known by the group coordinator ({member.epoch}). The member must abandon all its partitions and rejoin.",
        )

    def _agreed_topology(self) -> Topology:
        """Return the group's topology. The first member sets it, and a member with an older topology epoch may differ from it."""
        known = self._group.topology
        sent = None if self._request.topology is None else Topology.of_request(self._request.topology)
        if known is None:
            assert sent is not None, "a group without a topology has no members, so this member is joining"
            self.records.append(streams_records.group_topology(self._group.group_id, sent))
            return sent
        if sent is not None and sent.epoch >= known.epoch and not sent.is_same_as(known):
            raise RequestRefused(ErrorCode.INVALID_REQUEST, "Topology updates are not supported yet.")
        epoch = self.member.metadata.topology_epoch
        if epoch < known.epoch:
            self._report(
                StatusCode.STALE_TOPOLOGY, f"The member's topology epoch {epoch} is behind the group's topology epoch {known.epoch}."
            )
        return known

    def advance(self, configured: ConfiguredTopology, now_ms: int, *, is_initial_delay_active: bool) -> None:
        """Update the group epoch and the target assignment, and reconcile the member."""
        group = self._group
        if configured.is_ready and self._owned is not None:
            # After a topic was recreated with fewer partitions, a member still lists tasks that no longer exist until it has revoked them.
            _check_tasks(self._owned - self.member.assigned - self.member.pending_revocation, configured.task_counts)
        self._offsets = self._offsets.updated_by(self._request)
        epoch = self._group_epoch(configured)
        target_epoch, target = group.target_epoch, group.target_of(self.former_id)
        if is_initial_delay_active:
            self._report(StatusCode.ASSIGNMENT_DELAYED, "Assignment delayed due to the configured initial rebalance delay.")
            target = NO_TASKS
        elif epoch > target_epoch and group.is_assigned_within(self._configs[config.STREAMS_ASSIGNMENT_INTERVAL_MS], now_ms):
            self._report(StatusCode.ASSIGNMENT_DELAYED, "Assignment delayed due to the configured assignment interval.")
        elif epoch > target_epoch:
            others = [candidate for candidate in candidates_of(group) if candidate.member_id != self.former_id]
            own = Candidate(self.member.member_id, self.member.metadata.process_id, self.member.assigned, self._offsets.positions)
            targets = compute_targets([*others, own], self.topology, configured, self._configs[config.STREAMS_NUM_STANDBY_REPLICAS])
            previous = {**group.targets, own.member_id: target} if self.former_id in group.targets else group.targets
            self.records += target_records(group.group_id, previous, targets, epoch, now_ms)
            target_epoch, target = epoch, targets[self.member.member_id]
        reconciled = reconcile(self.member, target_epoch, target, self._owned, group.holders_of)
        if reconciled is not self.member and reconciled != self.member and not self._is_unnoticeable_revocation(reconciled):
            self.member = reconciled
            self.records.append(streams_records.current_assignment(group.group_id, reconciled))

    def _group_epoch(self, configured: ConfiguredTopology) -> int:
        group = self._group
        validated = self.topology.epoch if configured.is_ready else NO_EPOCH
        assignment_configs = {STANDBY_REPLICAS: str(self._configs[config.STREAMS_NUM_STANDBY_REPLICAS])}
        if tags := self._configs[config.STREAMS_RACK_AWARE_ASSIGNMENT_TAGS]:
            assignment_configs[RACK_AWARE_TAGS] = ",".join(tags)
        before, after = self.before.metadata, self.member.metadata
        has_member_changed = before != after if self._request.instance_id is None else affects_assignment(before, after)
        if (
            not has_member_changed
            and configured.metadata_hash == group.metadata_hash
            and validated == group.validated_topology_epoch
            and assignment_configs == group.assignment_configs
        ):
            return group.epoch
        epoch = group.epoch + 1
        self.records.append(
            streams_records.group_epoch(
                group.group_id, epoch, configured.metadata_hash, validated, assignment_configs, group.description_epochs
            )
        )
        return epoch

    def respond(self, configured: ConfiguredTopology, interval_ms: int) -> StreamsGroupHeartbeatResponse:
        """Build the response, and update the group's shutdown request, endpoint epoch and task offsets."""
        group, member, request = self._group, self.member, self._request
        response = StreamsGroupHeartbeatResponse(member_id=member.member_id, member_epoch=member.epoch, heartbeat_interval_ms=interval_ms)
        response.task_offset_interval_ms = self._configs[config.STREAMS_TASK_OFFSET_INTERVAL_MS]
        response.acceptable_recovery_lag = self._configs[config.STREAMS_ACCEPTABLE_RECOVERY_LAG]
        if self._offsets is not NO_OFFSETS:
            group.task_offsets[member.member_id] = self._offsets
        group.reports[member.member_id] = self._member_report
        has_new_tasks = member.assigned != self.before.assigned
        if request.member_epoch == JOIN_EPOCH or has_new_tasks or self._has_missed_assignment():
            response.active_tasks, response.standby_tasks, response.warmup_tasks = (
                [StreamsGroupHeartbeatResponseTaskIds(*entry) for entry in by_subtopology(tasks)]
                for tasks in (member.assigned.active, member.assigned.standby, member.assigned.warmup)
            )
        endpoint = member.metadata.endpoint
        if endpoint != self.before.metadata.endpoint or (has_new_tasks and endpoint is not None):
            group.endpoints_epoch += 1
        if group.endpoints_epoch != request.endpoint_information_epoch:
            response.partitions_by_user_endpoint = endpoints_of(group, member, self.former_id, self.topology, configured)
        # A group without a topology is new. Replaying the records creates it again, with endpoint epoch 0.
        response.endpoint_information_epoch = 0 if group.topology is None else group.endpoints_epoch
        if configured.problem is not None:
            self._report(*configured.problem)
        if request.shutdown_application and group.shutdown_member_id is None:
            group.shutdown_member_id = member.member_id
        if group.shutdown_member_id is not None:
            self._report(
                StatusCode.SHUTDOWN_APPLICATION,
                f"Streams group member {group.shutdown_member_id} encountered a fatal error and requested a shutdown for the entire "
                "application.",
            )
        self._report_missing_tags()
        response.status = self._statuses
        return response

    def _report_missing_tags(self) -> None:
        missing = [tag for tag in self._configs[config.STREAMS_RACK_AWARE_ASSIGNMENT_TAGS] if tag not in self.member.metadata.client_tags]
        if missing and self._api_version >= MISSING_CLIENT_TAGS_SINCE_VERSION:
            self._report(
                StatusCode.MISSING_CLIENT_TAGS,
                f"Missing required client tags for rack-aware standby assignment: [{', '.join(missing)}]. "
                "Configure them via 'client.tag.<tagKey>' in your Streams config.",
            )

    def _has_missed_assignment(self) -> bool:
        """Whether the member has not reported the tasks that it was sent, and the response that carried them may have been lost.

        Apache Kafka does not resend the assignment, so such a member idles until the next rebalance or misses its rebalance timeout.
        """
        if self._owned == self.member.assigned:
            return False
        return self._is_in_doubt or (self._owned is not None and bool(self._owned - self.member.assigned))

    def _is_unnoticeable_revocation(self, reconciled: StreamsMember) -> bool:
        """Whether this revokes exactly the tasks that the member may never have received, so that it would never acknowledge."""
        may_be_unaware = self._is_in_doubt and self._owned is None
        return may_be_unaware and reconciled.state is MemberState.UNREVOKED_TASKS and reconciled.assigned == self._member_report.owned

    def _report(self, code: StatusCode, detail: str) -> None:
        self._statuses.append(Status(int(code), detail))


def candidates_of(group: StreamsGroup) -> list[Candidate]:
    """The group's members, as the assignor sees them."""
    candidates = []
    for member_id, member in group.members.items():
        offsets = group.task_offsets.get(member_id, NO_OFFSETS)
        candidates.append(Candidate(member_id, member.metadata.process_id, member.assigned, offsets.positions))
    return candidates


def compute_targets(
    candidates: Sequence[Candidate], topology: Topology, configured: ConfiguredTopology, standby_count: int
) -> dict[str, Tasks]:
    """Return a new target for each candidate. All targets are empty while topics are missing or wrong."""
    if not configured.is_ready:
        return {candidate.member_id: NO_TASKS for candidate in candidates}
    stateful = {key for key, subtopology in topology.subtopologies.items() if subtopology.state_changelog_topics}
    return assign_sticky(candidates, configured.task_counts, stateful, standby_count)


def target_records(
    group_id: str, previous: Mapping[str, Tasks], targets: Mapping[str, Tasks], epoch: int, now_ms: int
) -> list[CoordinatorRecord]:
    """Return the records of the targets that changed, followed by the target epoch."""
    changed = [
        streams_records.target_assignment(group_id, member_id, target)
        for member_id, target in targets.items()
        if target != previous.get(member_id)
    ]
    return [*changed, streams_records.target_epoch(group_id, epoch, now_ms)]


def _owned_tasks(request: StreamsGroupHeartbeatRequest) -> Tasks | None:
    if request.active_tasks is None:
        return None
    return Tasks(tasks_of(request.active_tasks), tasks_of(request.standby_tasks or ()), tasks_of(request.warmup_tasks or ()))


def _updated(member: StreamsMember, request: StreamsGroupHeartbeatRequest, caller: Caller) -> StreamsMember:
    """Apply the request to the member's metadata. Clients send only changed fields; null or -1 means unchanged."""
    old = member.metadata
    endpoint = request.user_endpoint
    # A member that joins sends its endpoint if it has one.
    unchanged_endpoint = None if request.member_epoch == JOIN_EPOCH else old.endpoint
    metadata = replace(
        old,
        instance_id=old.instance_id if request.instance_id is None else request.instance_id,
        rack_id=old.rack_id if request.rack_id is None else request.rack_id,
        client_id=caller.client_id,
        client_host=caller.client_host,
        rebalance_timeout_ms=old.rebalance_timeout_ms if request.rebalance_timeout_ms == NO_TIMEOUT else request.rebalance_timeout_ms,
        topology_epoch=old.topology_epoch if request.topology is None else request.topology.epoch,
        process_id=old.process_id if request.process_id is None else request.process_id,
        endpoint=unchanged_endpoint if endpoint is None else (endpoint.host, endpoint.port),
        client_tags=old.client_tags if request.client_tags is None else {tag.key: tag.value for tag in request.client_tags},
    )
    return member if metadata == old else replace(member, metadata=metadata)


def _check_tasks(owned: Tasks, task_counts: Mapping[str, int]) -> None:
    for subtopology_id, partition in sorted(owned.in_any_role()):
        count = task_counts.get(subtopology_id)
        if count is None:
            raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Subtopology {subtopology_id} does not exist in the topology.")
        if not 0 <= partition < count:
            raise RequestRefused(
                ErrorCode.INVALID_REQUEST,
                f"Task {partition} for subtopology {subtopology_id} is invalid. Number of tasks for this subtopology: {count}",
            )
