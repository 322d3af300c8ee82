"""The metadata of one partition: replicas, ISR, leader and epochs (`PartitionRegistration.java`).

A registration is immutable. A `PartitionRecord` creates one, and a `PartitionChangeRecord` derives the next. The controller and the image
use the same two functions, so they cannot disagree. The leader epoch increases whenever a change names a leader, even the same one. The
partition epoch increases with every change.
"""

from __future__ import annotations

from collections.abc import Sequence
from inspect import signature
from operator import attrgetter

from odradek.base.identifiers import LOST_DIRECTORY, UNASSIGNED_DIRECTORY, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.protocol.internal_records.metadata import PartitionChangeRecord, PartitionRecord

NO_LEADER = -1
LEADER_UNCHANGED = -2
RECOVERY_STATE_UNCHANGED = -1
RECOVERED = 0
RECOVERING = 1

# Returns the fields of a `PartitionChangeRecord` other than the partition id, in order.
change_of = attrgetter(*list(signature(PartitionChangeRecord).parameters)[1:])
# The same for a `PartitionRecord`.
state_of = attrgetter(*list(signature(PartitionRecord).parameters)[1:])


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionRegistration:
    """The first replica is the preferred leader. `directories` is parallel to `replicas`."""

    replicas: tuple[int, ...]
    directories: tuple[Uuid, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int
    partition_epoch: int
    leader_recovery_state: int = RECOVERED
    removing_replicas: tuple[int, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    eligible_leader_replicas: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()

    @classmethod
    def from_record(cls, record: PartitionRecord) -> PartitionRegistration:
        return cls(
            replicas=tuple(record.replicas),
            directories=_directories_of(record.replicas, record.directories),
            isr=tuple(record.isr),
            leader=record.leader,
            leader_epoch=record.leader_epoch,
            partition_epoch=record.partition_epoch,
            leader_recovery_state=record.leader_recovery_state,
            removing_replicas=tuple(record.removing_replicas),
            adding_replicas=tuple(record.adding_replicas),
            eligible_leader_replicas=tuple(record.eligible_leader_replicas or ()),
            last_known_elr=tuple(record.last_known_elr or ()),
        )

    def changed_by(self, change: PartitionChangeRecord) -> PartitionRegistration:
        """The registration after `change`."""
        replicas = self.replicas if change.replicas is None else tuple(change.replicas)
        is_leader_named = change.leader != LEADER_UNCHANGED
        if change.directories is not None:
            directories = _directories_of(replicas, change.directories)
        else:
            directories = self.directories if replicas == self.replicas else _directories_after(self, replicas)
        return PartitionRegistration(
            replicas=replicas,
            directories=directories,
            isr=self.isr if change.isr is None else tuple(change.isr),
            leader=change.leader if is_leader_named else self.leader,
            leader_epoch=self.leader_epoch + 1 if is_leader_named else self.leader_epoch,
            partition_epoch=self.partition_epoch + 1,
            leader_recovery_state=(
                self.leader_recovery_state if change.leader_recovery_state == RECOVERY_STATE_UNCHANGED else change.leader_recovery_state
            ),
            removing_replicas=self.removing_replicas if change.removing_replicas is None else tuple(change.removing_replicas),
            adding_replicas=self.adding_replicas if change.adding_replicas is None else tuple(change.adding_replicas),
            eligible_leader_replicas=(
                self.eligible_leader_replicas if change.eligible_leader_replicas is None else tuple(change.eligible_leader_replicas)
            ),
            last_known_elr=self.last_known_elr if change.last_known_elr is None else tuple(change.last_known_elr),
        )

    def without_eligible_leaders(self) -> PartitionRegistration:
        """The registration after a `ClearElrRecord`, which counts as a change of the partition."""
        if not self.eligible_leader_replicas and not self.last_known_elr:
            return self
        return self.changed_by(PartitionChangeRecord(eligible_leader_replicas=[], last_known_elr=[]))

    def to_record(self, topic_id: Uuid, partition_index: int) -> PartitionRecord:
        return PartitionRecord(
            partition_id=partition_index,
            topic_id=topic_id,
            replicas=list(self.replicas),
            isr=list(self.isr),
            removing_replicas=list(self.removing_replicas),
            adding_replicas=list(self.adding_replicas),
            leader=self.leader,
            leader_recovery_state=self.leader_recovery_state,
            leader_epoch=self.leader_epoch,
            partition_epoch=self.partition_epoch,
            directories=list(self.directories),
            # Absent and empty are equivalent. Omit the tag as Kafka does, so that snapshots are byte-identical.
            eligible_leader_replicas=list(self.eligible_leader_replicas) or None,
            last_known_elr=list(self.last_known_elr) or None,
        )

    @property
    def has_leader(self) -> bool:
        return self.leader != NO_LEADER

    @property
    def has_suspect_isr(self) -> bool:
        """Whether the partition is leaderless and its last ISR member has restarted after an unclean shutdown.

        Without the ELR feature that member stays in the ISR, and the controller records the doubt as the recovery state.
        """
        return self.leader == NO_LEADER and len(self.isr) == 1 and self.leader_recovery_state == RECOVERING

    @property
    def has_no_complete_replica(self) -> bool:
        """Whether no replica is known to have all committed records."""
        return (not self.isr or self.has_suspect_isr) and not self.eligible_leader_replicas

    @property
    def last_known_leader(self) -> int:
        """The last leader of a leaderless partition, or -1 if none is recorded. Kafka stores it as the only last known ELR member."""
        known = self.last_known_elr or (self.isr if self.has_suspect_isr else ())
        return known[0] if len(known) == 1 else NO_LEADER

    @property
    def has_preferred_leader(self) -> bool:
        return self.leader == self.replicas[0]

    @property
    def is_reassigning(self) -> bool:
        return bool(self.removing_replicas or self.adding_replicas)

    @property
    def withdrawn_replicas(self) -> tuple[int, ...]:
        """The replicas outside the ISR that their brokers have assigned to the directory id LOST."""
        if LOST_DIRECTORY not in self.directories:
            return ()
        return tuple(replica for replica in self.replicas if self.directory_of(replica) == LOST_DIRECTORY and replica not in self.isr)

    @property
    def working_replicas(self) -> tuple[int, ...]:
        """The replicas that are not withdrawn. A leader waits only for these."""
        withdrawn = self.withdrawn_replicas
        return tuple(replica for replica in self.replicas if replica not in withdrawn) if withdrawn else self.replicas

    @property
    def established_count(self) -> int:
        """The number of replicas that caps `min.insync.replicas`. Unlike in Kafka, one that is still being copied does not count.

        A new replica in the ELR does count: the controller may elect it, so no record must be committed without it.
        """
        if not self.adding_replicas:
            return len(self.replicas)
        return len(self.replicas) - len(set(self.adding_replicas).difference(self.isr, self.eligible_leader_replicas))

    def directory_of(self, broker_id: int) -> Uuid:
        """The log directory that holds the replica of `broker_id`, which must be one of the replicas."""
        return self.directories[self.replicas.index(broker_id)]


def _directories_of(replicas: Sequence[int], directories: Sequence[Uuid]) -> tuple[Uuid, ...]:
    # Records before metadata version 17 have no directories. Each replica is then wherever its broker placed it.
    if not directories:
        return (UNASSIGNED_DIRECTORY,) * len(replicas)
    return tuple(directories)


def _directories_after(before: PartitionRegistration, replicas: tuple[int, ...]) -> tuple[Uuid, ...]:
    directory_by_broker = dict(zip(before.replicas, before.directories, strict=True))
    return tuple(directory_by_broker.get(replica, UNASSIGNED_DIRECTORY) for replica in replicas)
