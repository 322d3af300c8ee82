"""A member's own view of its epoch and assignment, which shows whether it has lost a heartbeat response.

Apache Kafka sends each assignment once, and relies on a full request after a lost response. librdkafka abandons a response after one
heartbeat interval and sends no full request. It lists its partitions only to acknowledge an assignment that differs from its own.

A member that repeats an old epoch has lost a response. But two changes keep the epoch: a revocation, and the arrival of partitions that
another member has released. For example, a member reports {0, 1} in epoch 5, and the coordinator reduces its assignment to {0}, also in
epoch 5. Every response must then carry {0} until the member reports it.

Reports are kept only in memory. A new coordinator has none, so it resends such an assignment until it is reported or the epoch rises.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Generic, TypeVar

Owned = TypeVar("Owned")


@dataclass(frozen=True, slots=True)
class MemberReport(Generic[Owned]):
    """The epoch in the member's last accepted heartbeat, and the partitions or tasks that it last listed, if they are known."""

    epoch: int
    owned: Owned | None


def next_report(previous: MemberReport[Owned] | None, epoch: int, owned: Owned | None) -> MemberReport[Owned]:
    """Apply a heartbeat. `owned` is None if the heartbeat has no list, which means that it is unchanged."""
    if owned is None and previous is not None:
        if epoch == previous.epoch:
            return previous
        owned = previous.owned
    return MemberReport(epoch, owned)


def is_assignment_in_doubt(report: MemberReport[Owned], epoch: int, previous_epoch: int, assigned: Owned) -> bool:
    """Whether the member may not have received `assigned`. The epochs are the coordinator's, before this heartbeat."""
    has_kept_epoch = previous_epoch == epoch
    return report.epoch != epoch or (has_kept_epoch and report.owned != assigned)
