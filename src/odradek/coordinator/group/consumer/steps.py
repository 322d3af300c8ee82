"""The steps that follow a member update in a consumer group, shared by both protocols (KIP-848).

The steps bump the group epoch if subscriptions or topics changed, compute the target assignment once the assignment interval allows it, and
reconcile the member. They only produce records; replaying the records changes the persistent state. `heartbeat` parses the requests of the
consumer protocol, and `migration.classic_members` those of the classic protocol.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.base.steps import complete
from odradek.coordinator.group.assignors.assignor import NO_PARTITIONS, AssignedMember, Assignor, Partitions
from odradek.coordinator.group.assignors.range_assignor import assign_ranges
from odradek.coordinator.group.assignors.uniform_assignor import assign_uniformly
from odradek.coordinator.group.caller import is_for_all
from odradek.coordinator.group.consumer import records as consumer_records
from odradek.coordinator.group.consumer import topic_regex
from odradek.coordinator.group.consumer.background_assignment import Assigning, BackgroundAssignments
from odradek.coordinator.group.consumer.group import NO_NAMES, ConsumerGroup, names_subscribed_by
from odradek.coordinator.group.consumer.member import JOIN_EPOCH, ConsumerMember, MemberState, partition_sets
from odradek.coordinator.group.consumer.reconciliation import OwnedPartitions, Reconciliation, next_step
from odradek.coordinator.group.consumer.sessions import ConsumerSessions
from odradek.coordinator.group.consumer.subscription_hash import subscribed_ids, subscription_hash
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome, Response, Ticket
from odradek.metadata.image import MetadataImage
from odradek.protocol.internal_records.group import ConsumerGroupRegularExpressionValue

ASSIGNORS: Final[Mapping[str, Assignor]] = {"uniform": assign_uniformly, "range": assign_ranges}
# The metadata refresh interval of an unchanged group: effectively never.
METADATA_REFRESH_INTERVAL_MS: Final = (1 << 31) - 1
# A heartbeat assigns this many partitions in about 10 ms. More are assigned in the background.
INLINE_PARTITIONS_MAX: Final = 1_000


class Refused(Exception):
    """Fails the request with an error code. Caught only where the response is built."""

    def __init__(self, code: ErrorCode, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


@final
@dataclass(slots=True, kw_only=True)
class Working:
    """The working state of a request: the group plus the records produced so far."""

    group: ConsumerGroup
    settings: GroupSettings
    # The member before and after the request.
    before: ConsumerMember
    member: ConsumerMember
    # The partitions that the member reports as owned, or None if it did not report them.
    owned: OwnedPartitions | None
    records: list[CoordinatorRecord]
    # Whether the client may describe a topic. Regular expressions resolve only to such topics.
    may_describe: Callable[[str], bool]
    # A static member that this one replaces.
    replaced: str | None = None
    # Whether the group was just upgraded during a classic rebalance. It then needs a new assignment even if the member only replaces a
    # static member.
    is_rebalance_due: bool = False
    # The partitions that the member last reported, if it may have lost a later assignment and this request does not report any.
    owned_in_doubt: OwnedPartitions | None = None
    # The regular expressions that this request resolved.
    resolved: dict[str, frozenset[str]] = field(default_factory=dict)

    def members(self) -> dict[str, ConsumerMember]:
        """Return all members, with this request's member updated."""
        members = {key: member for key, member in self.group.members.items() if key != self.replaced}
        members[self.member.member_id] = self.member
        return members

    def topics_by_regex(self, expression: str) -> frozenset[str]:
        found = self.resolved.get(expression)
        return self.group.topics_by_regex(expression) if found is None else found

    def topic_ids_of(self, member: ConsumerMember, image: MetadataImage) -> frozenset[Uuid]:
        """Return the ids of the existing topics that a member subscribes to. Equal subscriptions share one set."""
        return subscribed_ids(names_subscribed_by([member], self.topics_by_regex), image)


@final
class ConsumerSteps:
    """Runs the steps for a shard. `image` returns the shard's latest metadata image."""

    def __init__(self, sessions: ConsumerSessions, image: Callable[[], MetadataImage], background: BackgroundAssignments) -> None:
        self._background = background
        self._sessions = sessions
        self._image = image

    def take(self, work: Working, now: Moment) -> None:
        """Run all steps for an updated member: append the records and reconcile `work.member`."""
        is_same = work.member is work.before
        names_changed = not is_same and work.member.topic_names != work.before.topic_names
        if not is_same and work.member != work.before:
            work.records.append(consumer_records.member_subscription(work.group.group_id, work.member))
        regex_changed = self._resolve_regexes(work, now)
        is_changed = names_changed or regex_changed or work.is_rebalance_due or _changes_assignor(work)
        epoch = self._epoch(work, now, is_changed=is_changed)
        target_epoch, target = self._target(work, epoch, now)
        subscription_changed = names_changed or work.member.topic_regex != work.before.topic_regex
        work.member = self._reconcile(work, target_epoch, target, now, has_subscription_changed=subscription_changed)

    # Regular expressions

    def _resolve_regexes(self, work: Working, now: Moment) -> bool:
        """Resolve new and stale regular expressions. Return whether any member's topics changed."""
        group = work.group
        counts = group.regex_counts
        old, new = work.before.topic_regex, work.member.topic_regex
        is_changed = False
        if old != new:
            if old and counts[old] == 1:
                work.records.append(consumer_records.regular_expression_tombstone(group.group_id, old))
                work.resolved[old] = NO_NAMES
            if new and not counts[new]:
                complaint = topic_regex.complaint_about(new)
                if complaint is not None:
                    raise Refused(
                        ErrorCode.INVALID_REGULAR_EXPRESSION,
                        f"SubscribedTopicRegex `{new}` is not a valid regular expression: {complaint}.",
                    )
                self._resolve(work, new, now)
            is_changed = True
        if counts and now.monotonic_ms >= group.metadata_deadline_ms:
            for expression in sorted(counts):
                if expression not in work.resolved:
                    is_changed |= self._resolve(work, expression, now)
        return is_changed

    def _resolve(self, work: Working, expression: str, now: Moment) -> bool:
        """Resolve an expression to the topics that the client may describe. Return whether the result changed."""
        image = self._image()
        topics = topic_regex.matching_topics(expression, image.topics.by_name)
        if work.may_describe is not is_for_all:
            topics = frozenset(filter(work.may_describe, topics))
        group = work.group
        if expression in group.resolved_regexes and group.topics_by_regex(expression) == topics:
            return False
        value = ConsumerGroupRegularExpressionValue(topics=sorted(topics), version=image.offset, timestamp=now.wall_ms)
        work.resolved[expression] = topics
        work.records.append(consumer_records.regular_expression(work.group.group_id, expression, value))
        return True

    # The group

    def _epoch(self, work: Working, now: Moment, *, is_changed: bool) -> int:
        """Return the group epoch, bumping it if the members or the topic metadata changed."""
        group = work.group
        if not is_changed and now.monotonic_ms < group.metadata_deadline_ms:
            return group.epoch
        members = work.members().values()
        metadata_hash = subscription_hash(names_subscribed_by(members, work.topics_by_regex), self._image())
        epoch = group.epoch
        if is_changed or metadata_hash != group.metadata_hash:
            epoch += 1
            work.records.append(consumer_records.group_epoch(group.group_id, epoch, metadata_hash))
        has_regex = any(member.topic_regex for member in members)
        interval_ms = work.settings.consumer_regex_refresh_interval_ms if has_regex else METADATA_REFRESH_INTERVAL_MS
        group.metadata_deadline_ms = now.monotonic_ms + interval_ms
        return epoch

    def _target(self, work: Working, epoch: int, now: Moment) -> tuple[int, Partitions]:
        """Return the target epoch and the member's target, computing a new target assignment if one is due."""
        group = work.group
        last = group.target_of(work.replaced if work.replaced is not None else work.member.member_id)
        if group.target_epoch >= epoch or group.is_assigned_too_recently(work.settings.consumer_assignment_interval_ms, now.wall_ms):
            return group.target_epoch, last
        if self._is_assigned_later(work, now):
            return group.target_epoch, last
        targets = {**group.targets, work.member.member_id: last}
        # The replacement of a static member has just stored its predecessor's target under its own id.
        stored = group.targets if work.replaced is None else targets
        assigned = complete(self._assign(group, work.members(), targets, work.topics_by_regex, work.settings))
        for member_id, partitions in assigned.items():
            if partitions != stored.get(member_id):
                work.records.append(consumer_records.target_assignment(group.group_id, member_id, partitions))
        work.records.append(consumer_records.target_epoch(group.group_id, epoch, now.wall_ms))
        return epoch, assigned.get(work.member.member_id, {})

    def _is_assigned_later(self, work: Working, now: Moment) -> bool:
        """Start a background assignment if the group is large. Classic members would have to join twice, so their groups never wait."""
        group = work.group
        if group.classic_count or work.member.classic is not None or group.is_target_too_large:
            return False
        if self._background.is_running(group.group_id):
            return True
        image = self._image()
        topics = subscribed_ids(names_subscribed_by(work.members().values(), work.topics_by_regex), image)
        if len(topics) <= INLINE_PARTITIONS_MAX and sum(len(image.topics.by_id[it].partitions) for it in topics) <= INLINE_PARTITIONS_MAX:
            return False
        self._background.start(group.group_id, lambda it: self._assign(it, it.members, it.targets, it.topics_by_regex, work.settings), now)
        return True

    def _assign(
        self,
        group: ConsumerGroup,
        members: Mapping[str, ConsumerMember],
        targets: Mapping[str, Partitions],
        topics_by_regex: Callable[[str], frozenset[str]],
        settings: GroupSettings,
    ) -> Assigning:
        """Capture the assignor's input, and return its steps."""
        image = self._image()
        examples = {(member.topic_names, member.topic_regex): member for member in members.values()}
        ids = {key: subscribed_ids(names_subscribed_by([member], topics_by_regex), image) for key, member in examples.items()}
        described = [
            AssignedMember(
                member_id, member.instance_id, ids[member.topic_names, member.topic_regex], targets.get(member_id, NO_PARTITIONS)
            )
            for member_id, member in members.items()
        ]
        counts = {topic: len(image.topics.by_id[topic].partitions) for topic in set[Uuid]().union(*ids.values())}
        return ASSIGNORS[group.preferred_assignor(members.values(), settings.consumer_assignors[0])](described, counts)

    # The member

    def _reconcile(
        self, work: Working, target_epoch: int, target: Partitions, now: Moment, *, has_subscription_changed: bool
    ) -> ConsumerMember:
        member = work.member
        if not has_subscription_changed and member.is_reconciled_to(target_epoch):
            return member
        step = Reconciliation(
            target_epoch=target_epoch,
            target=target,
            subscribed_topics=work.topic_ids_of(member, self._image()),
            has_subscription_changed=has_subscription_changed,
            owned=work.owned,
            is_owned=self._ownership(work),
        )
        after = next_step(member, step)
        if after is None:
            raise Refused(
                ErrorCode.FENCED_MEMBER_EPOCH,
                "The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.",
            )
        if after == member or (not has_subscription_changed and _is_unnoticeable_revocation(work, after)):
            return member
        group_id = work.group.group_id
        work.records.append(consumer_records.current_assignment(group_id, after))
        if after.state is MemberState.UNREVOKED_PARTITIONS:
            self._sessions.expect_revocation(group_id, after, now)
        else:
            self._sessions.forget_revocation(group_id, after.member_id)
        return after

    def _ownership(self, work: Working) -> Callable[[Uuid, int], bool]:
        """Return the ownership check, ignoring the partitions of a replaced static member."""
        if work.replaced is None:
            return work.group.is_owned
        former = work.group.members[work.replaced]
        return lambda topic, index: work.group.is_owned(topic, index) and former.assignment_epoch(topic, index) is None


def _is_unnoticeable_revocation(work: Working, after: ConsumerMember) -> bool:
    """Whether `after` revokes exactly the partitions that the member may never have received.

    The member would see no change, and so would never acknowledge. The revocation therefore waits until it has reported them.
    """
    return after.state is MemberState.UNREVOKED_PARTITIONS and partition_sets(after.assigned) == work.owned_in_doubt


def _changes_assignor(work: Working) -> bool:
    """Whether the member's new choice changes the group's assignor. Static members can rejoin with another one."""
    if work.member.assignor == work.before.assignor:
        return False
    group, default = work.group, work.settings.consumer_assignors[0]
    return group.preferred_assignor(work.members().values(), default) != group.preferred_assignor(group.members.values(), default)


def outcome_of(work: Working, ticket: Ticket, response: Response) -> Outcome:
    """Build the outcome of a request. If the records are too large, the next request refreshes the topic metadata."""
    outcome = Outcome(work.records, [(ticket, response)])

    def refuse(late: Moment) -> Outcome:
        work.group.metadata_deadline_ms = 0
        work.group.reports.pop(work.member.member_id, None)
        return Outcome.refusal(ticket, ErrorCode.UNKNOWN_SERVER_ERROR)

    outcome.if_too_large = refuse
    return outcome


def refuse_if_full(group: ConsumerGroup, member_id: str, instance_id: str | None, settings: GroupSettings) -> None:
    """Enforce the maximum group size. Existing members and replacements of static members are always admitted.

    Raises:
        Refused: the group is full.
    """
    if instance_id is not None and instance_id in group.static_members:
        return
    if len(group.members) >= settings.consumer_members_max and member_id not in group.members:
        raise Refused(
            ErrorCode.GROUP_MAX_SIZE_REACHED,
            f"The consumer group has reached its maximum capacity of {settings.consumer_members_max} members.",
        )


def refuse_if_fenced(holder: ConsumerMember, member_id: str, instance_id: str) -> None:
    """Reject a static member that has been replaced.

    Raises:
        Refused: `member_id` does not hold the instance id.
    """
    if holder.member_id != member_id:
        raise Refused(
            ErrorCode.FENCED_INSTANCE_ID,
            f"Static member {member_id} with instance id {instance_id} was fenced by member {holder.member_id}.",
        )


def replacement_for(group: ConsumerGroup, holder: ConsumerMember, member_id: str, records: list[CoordinatorRecord]) -> ConsumerMember:
    """Return a new member that takes over the assignment of the static member `holder`, and append the records."""
    member = replace(holder, member_id=member_id, epoch=JOIN_EPOCH, previous_epoch=JOIN_EPOCH)
    records += consumer_records.member_tombstones(group.group_id, holder.member_id)
    records.append(consumer_records.member_subscription(group.group_id, member))
    records.append(consumer_records.target_assignment(group.group_id, member_id, group.target_of(holder.member_id)))
    records.append(consumer_records.current_assignment(group.group_id, member))
    return member
