"""Timeouts and removal of consumer group members.

A member is fenced when its session expires or it does not revoke partitions in time. A classic member is also fenced if it does not rejoin
or send SyncGroup in time. The group then bumps its epoch, or is downgraded to a classic group if only classic members remain (see
`migration`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import final

from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.assignment_interval import NEVER_ASSIGNED
from odradek.coordinator.group.classic.group import ClassicGroup
from odradek.coordinator.group.classic.rebalance import ClassicRebalance
from odradek.coordinator.group.consumer import records as consumer_records
from odradek.coordinator.group.consumer.group import ConsumerGroup, names_subscribed_by
from odradek.coordinator.group.consumer.member import ConsumerMember, MemberState
from odradek.coordinator.group.consumer.subscription_hash import subscription_hash
from odradek.coordinator.group.group import Groups
from odradek.coordinator.group.migration import conversion as migration
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome, Response, Ticket
from odradek.metadata.image import MetadataImage

Action = Callable[[Moment], Outcome]


@final
class ConsumerSessions:
    """The deadlines of a shard's consumer group members."""

    def __init__(
        self,
        groups: Groups,
        deadlines: Deadlines[Action],
        rebalance: ClassicRebalance,
        settings_of: Callable[[str], GroupSettings],
        image: Callable[[], MetadataImage],
    ) -> None:
        self._groups = groups
        self._deadlines = deadlines
        self._rebalance = rebalance
        self._settings_of = settings_of
        self._image = image

    # Deadlines

    def begin(self, group: ConsumerGroup, now: Moment) -> None:
        """Start a full session for every member of a loaded group, including static members that have left temporarily."""
        for member in group.members.values():
            self._begin_for(group.group_id, member, now)

    def _begin_for(self, group_id: str, member: ConsumerMember, now: Moment) -> None:
        self.keep_alive(group_id, member, now)
        if member.state is MemberState.UNREVOKED_PARTITIONS:
            self.expect_revocation(group_id, member, now)

    def keep_alive(self, group_id: str, member: ConsumerMember, now: Moment) -> None:
        """Restart the member's session timeout."""
        classic = member.classic
        timeout_ms = self._settings_of(group_id).consumer_session_timeout_ms if classic is None else classic.session_timeout_ms
        self._expect("session", group_id, member.member_id, timeout_ms, now)

    def expect_join(self, group_id: str, member: ConsumerMember, now: Moment) -> None:
        """Start the rejoin timeout of a classic member, unless it is already running."""
        if ("join", group_id, member.member_id) not in self._deadlines:
            self._expect("join", group_id, member.member_id, member.rebalance_timeout_ms, now)

    def expect_sync(self, group_id: str, member: ConsumerMember, now: Moment) -> None:
        """Replace the rejoin timeout of a classic member with the SyncGroup timeout."""
        self._deadlines.cancel(("join", group_id, member.member_id))
        self._expect("sync", group_id, member.member_id, member.rebalance_timeout_ms, now)

    def note_sync(self, group_id: str, member_id: str) -> None:
        """Cancel the member's SyncGroup timeout."""
        self._deadlines.cancel(("sync", group_id, member_id))

    def expect_revocation(self, group_id: str, member: ConsumerMember, now: Moment) -> None:
        """Require the member to revoke its partitions within its rebalance timeout."""
        member_id, epoch = member.member_id, member.epoch
        self._deadlines.set(
            ("revocation", group_id, member_id),
            now.monotonic_ms + member.rebalance_timeout_ms,
            lambda late: self._revocation_over(group_id, member_id, epoch, late),
        )

    def forget_revocation(self, group_id: str, member_id: str) -> None:
        self._deadlines.cancel(("revocation", group_id, member_id))

    def forget(self, group_id: str, member_id: str) -> None:
        """Cancel all deadlines of a member that has left or whose group was downgraded."""
        for subject in ("session", "join", "sync", "revocation"):
            self._deadlines.cancel((subject, group_id, member_id))

    def _expect(self, subject: str, group_id: str, member_id: str, timeout_ms: int, now: Moment) -> None:
        self._deadlines.set(
            (subject, group_id, member_id), now.monotonic_ms + timeout_ms, lambda late: self._time_over(group_id, member_id, late)
        )

    def _time_over(self, group_id: str, member_id: str, now: Moment) -> Outcome:
        group = self._groups.get(group_id)
        member = group.members.get(member_id) if isinstance(group, ConsumerGroup) else None
        if not isinstance(group, ConsumerGroup) or member is None:
            return Outcome()
        return self.let_go(group, [member], [], now)

    def _revocation_over(self, group_id: str, member_id: str, epoch: int, now: Moment) -> Outcome:
        group = self._groups.get(group_id)
        member = group.members.get(member_id) if isinstance(group, ConsumerGroup) else None
        if not isinstance(group, ConsumerGroup) or member is None or member.epoch != epoch:
            return Outcome()
        return self.let_go(group, [member], [], now)

    # Removal

    def let_go(
        self, group: ConsumerGroup, leaving: Sequence[ConsumerMember], responses: Sequence[tuple[Ticket, Response]], now: Moment
    ) -> Outcome:
        """Remove members from their group. `responses` are sent once the records are written."""
        if not leaving:
            return Outcome(responses=list(responses))
        settings = self._settings_of(group.group_id)
        if migration.may_downgrade(group, leaving, settings):
            try:
                classic = migration.downgrade(group, leaving, self._image(), now.wall_ms)
            except migration.CannotMigrate:
                # The group remains a consumer group with only classic members.
                return self._removal(group, leaving, responses)
            outcome = self.go_down(group, classic, now, is_rebalance_due=True)
            self._rebalance.prepare(classic, now, outcome)
            outcome.responses += responses
            outcome.if_too_large = lambda late: self.stay(group, late, self._removal(group, leaving, responses))
            return outcome
        return self._removal(group, leaving, responses)

    def _removal(self, group: ConsumerGroup, leaving: Sequence[ConsumerMember], responses: Sequence[tuple[Ticket, Response]]) -> Outcome:
        """Build the records that remove the members and bump the group epoch."""
        gone = {member.member_id: member for member in leaving}
        records: list[CoordinatorRecord] = []
        for member_id in gone:
            self.forget(group.group_id, member_id)
            records += consumer_records.member_tombstones(group.group_id, member_id)
        others = [member for member in group.members.values() if member.member_id not in gone]
        still_used = {member.topic_regex for member in others}
        for regex in sorted({member.topic_regex for member in gone.values()} - still_used - {""}):
            records.append(consumer_records.regular_expression_tombstone(group.group_id, regex))
        metadata_hash = subscription_hash(names_subscribed_by(others, group.topics_by_regex), self._image())
        records.append(consumer_records.group_epoch(group.group_id, group.epoch + 1, metadata_hash))
        if not others:
            records.append(consumer_records.target_epoch(group.group_id, group.epoch + 1, NEVER_ASSIGNED))

        def refuse(late: Moment) -> Outcome:
            """The batch is too large: keep the members, and let each one expire individually."""
            for member in leaving:
                self._begin_for(group.group_id, member, late)
            return Outcome(responses=list(responses)).instead(late)

        return Outcome(records, list(responses), if_too_large=refuse)

    # Upgrade and downgrade

    def take_over(self, classic: ClassicGroup, group: ConsumerGroup, now: Moment, outcome: Outcome) -> None:
        """Switch the deadlines of a classic group that `outcome` upgrades to `group`. Members with pending requests must rejoin."""
        self._rebalance.abandon(classic, outcome)
        for member in group.members.values():
            self.keep_alive(group.group_id, member, now)
        responses = list(outcome.responses)

        def stay(late: Moment) -> Outcome:
            """The upgrade does not fit in one batch, so the group stays classic."""
            refused = Outcome(responses=responses).instead(late)
            for member_id in group.members:
                self.forget(group.group_id, member_id)
            self._rebalance.resume(classic, late, refused)
            return refused

        outcome.if_too_large = stay

    def go_down(self, group: ConsumerGroup, classic: ClassicGroup, now: Moment, *, is_rebalance_due: bool) -> Outcome:
        """Replace `group` with `classic` in memory, and return the records that persist the downgrade."""
        for member_id in group.members:
            self.forget(group.group_id, member_id)
        # Replaying the tombstones has no effect, because the group is already classic.
        self._groups.put(classic)
        for member in classic.members.values():
            self._rebalance.keep_alive(classic, member, now)
        return Outcome([*group.tombstones(), classic.record(is_rebalance_due=is_rebalance_due)])

    def stay(self, group: ConsumerGroup, now: Moment, instead: Outcome) -> Outcome:
        """Undo a downgrade that does not fit in one batch, and return `instead`."""
        classic = self._groups.get(group.group_id)
        if isinstance(classic, ClassicGroup):
            self._rebalance.forget_all(classic)
        self._groups.put(group)
        self.begin(group, now)
        return instead
