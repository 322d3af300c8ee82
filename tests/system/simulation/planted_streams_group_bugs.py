"""Bugs of the streams group coordinator, for the guarantees of `checkers/streams_group_history.py`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.group.streams import heartbeat, reconciliation
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.sessions import StreamsSessions
from tests.simulator.streams_group_simulation import simulate_streams_group
from tests.system.simulation.planted_moments import Plant, Scenario


@contextmanager
def tasks_are_assigned_before_they_are_revoked() -> Iterator[None]:
    """Breaks "an active task has one owner"."""
    with patch.object(reconciliation, "_released", lambda wanted, *_: wanted):
        yield


@contextmanager
def revoking_members_return_to_their_previous_epoch() -> Iterator[None]:
    """Breaks "epochs never decrease"."""

    def reconcile(member, *arguments):
        after = reconciliation.reconcile(member, *arguments)
        return replace(after, epoch=member.previous_epoch) if after.pending_revocation else after

    with patch.object(heartbeat, "reconcile", reconcile):
        yield


@contextmanager
def commits_for_revoked_tasks_are_accepted() -> Iterator[None]:
    """Breaks "a former owner cannot commit"."""
    with patch.object(StreamsGroup, "refusal_of_partition_commit", lambda *_: ErrorCode.NONE):
        yield


@contextmanager
def streams_sessions_never_expire() -> Iterator[None]:
    """Breaks "the group converges"."""
    with patch.object(StreamsSessions, "keep_alive", lambda *_: None):
        yield


PLANTED_STREAMS_GROUP_BUGS: Mapping[Plant, Scenario] = dict.fromkeys(
    (
        tasks_are_assigned_before_they_are_revoked,
        revoking_members_return_to_their_previous_epoch,
        commits_for_revoked_tasks_are_accepted,
        streams_sessions_never_expire,
    ),
    simulate_streams_group,
)
