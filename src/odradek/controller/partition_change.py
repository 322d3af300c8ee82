"""Computes the next state of one partition when its ISR or its brokers change (`PartitionChangeBuilder`).

The leader comes from the ISR or, if that is empty, from the ELR (KIP-966: eligible leader replicas have every record below the high
watermark). Any other election is unclean: it can lose records, so the partition is marked as recovering. Kafka then takes the last known
leader or, if the topic allows it, the first live replica. With `compares_logs`, such a choice among several replicas is left to
`unclean_recovery`, which passes its result as `unclean_leader`.

During a reassignment, the old and the new replicas are all replicas. The change that brings the new ones into the ISR also removes the old
ones (KIP-455, `PartitionReassignmentReplicas`).

The result is a record that contains only the changed fields, or None if nothing changes.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.metadata.feature_levels import DIRECTORY_IDS_SINCE
from odradek.metadata.partition_registration import (
    LEADER_UNCHANGED,
    NO_LEADER,
    RECOVERING,
    RECOVERY_STATE_UNCHANGED,
    PartitionRegistration,
)
from odradek.protocol.internal_records.metadata import PartitionChangeRecord

LEADER_EPOCH_BUMP_ON_SHRINK_UNTIL = 12


class Election(Enum):
    """The type of a leader election."""

    PREFERRED = "preferred"
    ONLINE = "online"
    UNCLEAN = "unclean"


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionChangeRules:
    """The rules for all partitions of one decision. `is_acceptable_leader` takes a broker id and a directory id.

    `directory_for` returns the log directory for a broker's new replica. Without `compares_logs`, the records equal Apache Kafka's.
    """

    metadata_version: int
    is_elr_enabled: bool
    is_acceptable_leader: Callable[[int, Uuid], bool]
    directory_for: Callable[[int], Uuid]
    unclean_shutdown_broker: int | None = None
    compares_logs: bool = False


class PartitionChange:
    """A single-use builder: set the targets, then call `build`."""

    def __init__(
        self,
        topic_id: Uuid,
        partition_index: int,
        registration: PartitionRegistration,
        rules: PartitionChangeRules,
        *,
        min_insync_replicas: int,
        election: Election = Election.ONLINE,
    ) -> None:
        self._registration = registration
        self._rules = rules
        self._min_insync_replicas = min_insync_replicas
        self._election = election
        self.target_isr = registration.isr
        self.target_replicas = registration.replicas
        self.target_adding = registration.adding_replicas
        self.target_removing = registration.removing_replicas
        self.directory_by_broker = dict(zip(registration.replicas, registration.directories, strict=True))
        self.target_recovery_state = registration.leader_recovery_state
        # The replica to elect if no clean election is possible.
        self.unclean_leader: int | None = None
        # A replica whose log directory is gone. It may no longer count as the last known leader.
        self.lost_replica: int | None = None
        self._target_elr = registration.eligible_leader_replicas
        self._record = PartitionChangeRecord(topic_id=topic_id, partition_id=partition_index)

    def build(self) -> PartitionChangeRecord | None:
        """Return the change record, or None if nothing changes."""
        self._complete_move()
        self._settle_eligible_leaders()
        self._elect()
        self._bump_epoch_on_removal()
        self._state_eligible_leaders()
        self._state_isr()
        self._bump_epoch_on_shrink()
        self._state_last_known_leader()
        if self.target_recovery_state != self._registration.leader_recovery_state:
            self._record.leader_recovery_state = self.target_recovery_state
        self._state_replicas()
        return None if _says_nothing(self._record) else self._record

    def _complete_move(self) -> None:
        """Complete a reassignment once the replicas being added are in the ISR.

        If more replicas are removed than added, all remaining replicas must be in the ISR, or the records would have fewer copies than
        before.
        """
        if not self.target_adding and not self.target_removing:
            return
        staying = tuple(replica for replica in self.target_replicas if replica not in self.target_removing)
        in_sync = tuple(replica for replica in self.target_isr if replica not in self.target_removing)
        needed = {*self.target_adding, *(staying if len(self.target_adding) < len(self.target_removing) else ())}
        if staying and (in_sync or not self.target_removing) and needed <= set(in_sync):
            self.target_replicas, self.target_isr = staying, in_sync
            self.target_adding = self.target_removing = ()

    def _settle_eligible_leaders(self) -> None:
        if not self._rules.is_elr_enabled:
            return
        if len(self.target_isr) >= self._min_insync_replicas:
            self._target_elr = ()
            return
        # A replica that leaves an ISR below min.insync.replicas stays eligible, because no record can be committed without it from then on.
        candidates = sorted({*self._target_elr, *self._registration.isr})
        if self._rules.compares_logs:
            # A removed replica deletes its log. Kafka keeps it eligible, and can elect it empty after a reassignment has added it again.
            candidates = [broker for broker in candidates if broker in self.target_replicas and broker in self._registration.replicas]
        excluded = (*self.target_isr, self._rules.unclean_shutdown_broker, self.lost_replica)
        self._target_elr = tuple(broker for broker in candidates if broker not in excluded)

    def _elect(self) -> None:
        leader, is_unclean = self._elected()
        if leader == self._registration.leader:
            return
        self._record.leader = leader
        if leader in self._target_elr:
            self.target_isr = (leader,)
            self._target_elr = tuple(broker for broker in self._target_elr if broker != leader)
        if is_unclean:
            # Even an ELR member may lack records if the ISR still has other members that are down.
            self._record.isr = [leader]
            if self._registration.leader_recovery_state != RECOVERING:
                self._record.leader_recovery_state = RECOVERING

    def _elected(self) -> tuple[int, bool]:
        replicas = self.target_replicas
        current = self._registration.leader
        in_order = (replicas[0], current, *replicas[1:]) if self._election is Election.PREFERRED else (current, *replicas)
        for broker in in_order:
            if self._is_clean_leader(broker):
                return broker, False
        unclean_leader = self._unclean_leader()
        return (NO_LEADER, False) if unclean_leader is None else (unclean_leader, True)

    def _unclean_leader(self) -> int | None:
        if self.unclean_leader is not None:
            return self.unclean_leader if self._is_acceptable(self.unclean_leader) else None
        if not self._compares_logs and (last_known := self._last_known_leader()) is not None:
            return last_known
        if self._election is not Election.UNCLEAN:
            return None
        candidates = [broker for broker in self.target_replicas if self._is_acceptable(broker)]
        return None if not candidates or (self._compares_logs and len(candidates) > 1) else candidates[0]

    @property
    def _compares_logs(self) -> bool:
        return self._rules.compares_logs and len(self._registration.replicas) > 1

    def _is_acceptable(self, broker: int) -> bool:
        registration = self._registration
        if broker not in registration.replicas:
            return False
        # A leaderless partition can elect a replica in the same change that assigns the replica to its new directory.
        directory = registration.directory_of(broker) if registration.has_leader else self.directory_by_broker[broker]
        return self._rules.is_acceptable_leader(broker, directory)

    def _is_clean_leader(self, broker: int) -> bool:
        if self._compares_logs and not self._rules.is_elr_enabled and self._registration.has_suspect_isr:
            return False
        is_complete = broker in self.target_isr or (not self.target_isr and broker in self._target_elr)
        return is_complete and self._is_acceptable(broker)

    def _last_known_leader(self) -> int | None:
        if not self._rules.is_elr_enabled or self._target_elr or self.target_isr:
            return None
        if len(self._registration.last_known_elr) != 1:
            return None
        broker = self._registration.last_known_elr[0]
        return broker if self._is_acceptable(broker) else None

    def _state_eligible_leaders(self) -> None:
        # An unclean election makes the new leader's log authoritative and invalidates any records past it, so the ELR is cleared.
        if self._record.isr is not None or not self._rules.is_elr_enabled:
            self._target_elr = ()
        if self._target_elr != self._registration.eligible_leader_replicas:
            self._record.eligible_leader_replicas = list(self._target_elr)

    def _state_isr(self) -> None:
        if self._record.isr is not None or self.target_isr == self._registration.isr:
            return
        # Without ELR, the last member stays in the ISR while it is down. It leaves only if it returns without its log directory.
        # If it returns from an unclean shutdown, the recovery state marks it as suspect.
        if self.target_isr or self._rules.is_elr_enabled or self.lost_replica in self._registration.isr:
            self._record.isr = list(self.target_isr)
        elif self._compares_logs and self._rules.unclean_shutdown_broker in self._registration.isr:
            self.target_recovery_state = RECOVERING

    def _bump_epoch_on_removal(self) -> None:
        # Removing a replica must bump the leader epoch, even if the leader stays the same.
        if self._record.leader == LEADER_UNCHANGED and not set(self._registration.replicas) <= set(self.target_replicas):
            self._record.leader = self._registration.leader

    def _bump_epoch_on_shrink(self) -> None:
        is_old = self._rules.metadata_version < LEADER_EPOCH_BUMP_ON_SHRINK_UNTIL
        if not is_old or self._record.leader != LEADER_UNCHANGED or self._record.isr is None:
            return
        if not set(self._registration.isr) <= set(self._record.isr):
            self._record.leader = self._registration.leader

    def _state_last_known_leader(self) -> None:
        if not self._rules.is_elr_enabled:
            return
        before, record = self._registration, self._record
        last_known = before.last_known_elr
        if record.leader >= 0:
            last_known = ()
        elif record.leader == NO_LEADER and not last_known:
            last_known = (before.leader,)
        if self.lost_replica in last_known:
            last_known = ()
        if last_known != before.last_known_elr:
            record.last_known_elr = list(last_known)

    def _state_replicas(self) -> None:
        before = self._registration
        directories = tuple(
            self.directory_by_broker[replica] if replica in self.directory_by_broker else self._rules.directory_for(replica)
            for replica in self.target_replicas
        )
        if directories != before.directories and self._rules.metadata_version >= DIRECTORY_IDS_SINCE:
            self._record.directories = list(directories)
        if self.target_replicas != before.replicas:
            self._record.replicas = list(self.target_replicas)
        if self.target_removing != before.removing_replicas:
            self._record.removing_replicas = list(self.target_removing)
        if self.target_adding != before.adding_replicas:
            self._record.adding_replicas = list(self.target_adding)


def plain_shrink(
    registration: PartitionRegistration, removed: int, rules: PartitionChangeRules, min_insync_replicas: int
) -> tuple[list[int], int] | None:
    """Return the record's ISR and leader for a healthy partition that loses `removed` from its ISR and stays healthy, or else None.

    This is a shortcut for nearly all partitions of a fenced broker. `PartitionChange` gives the same result, and a test compares them.
    """
    isr = [broker for broker in registration.isr if broker != removed]
    if (
        not min_insync_replicas <= len(isr) < len(registration.isr)
        or registration.removing_replicas
        or registration.adding_replicas
        or registration.eligible_leader_replicas
        or registration.last_known_elr
        or registration.leader_recovery_state == RECOVERING
        or rules.metadata_version < LEADER_EPOCH_BUMP_ON_SHRINK_UNTIL
    ):
        return None
    replicas, leader = registration.replicas, registration.leader
    for broker in (leader, *replicas):
        if broker in isr and broker in replicas and rules.is_acceptable_leader(broker, registration.directories[replicas.index(broker)]):
            return isr, LEADER_UNCHANGED if broker == leader else broker
    return None


def _says_nothing(record: PartitionChangeRecord) -> bool:
    return (
        record.isr is None
        and record.replicas is None
        and record.removing_replicas is None
        and record.adding_replicas is None
        and record.directories is None
        and record.leader == LEADER_UNCHANGED
        and record.eligible_leader_replicas is None
        and record.last_known_elr is None
        and record.leader_recovery_state == RECOVERY_STATE_UNCHANGED
    )
