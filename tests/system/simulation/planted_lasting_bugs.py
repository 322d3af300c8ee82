"""Bugs that show only while a fault lasts, at least one for each checker of `checkers/availability.py`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from odradek.broker.logs.healing.healer import Healer
from odradek.broker.quorum.stale_metadata import StaleMetadataWatch
from odradek.broker.quorum.wait_log import Waits
from odradek.broker.replicas.reachability import Reachability
from odradek.broker.replicas.withdrawals import Withdrawals
from odradek.broker.server import Server
from tests.simulator.lasting import faults
from tests.simulator.lasting.simulation import simulate_lasting_fault
from tests.system.simulation.planted_moments import Plant, Scenario


@contextmanager
def full_replicas_keep_their_leadership() -> Iterator[None]:
    """Breaks "available"."""
    with patch.object(Withdrawals, "check", lambda self: None):
        yield


@contextmanager
def unreachable_brokers_keep_their_leadership() -> Iterator[None]:
    """Breaks "available"."""
    with patch.object(Reachability, "_note_failed", lambda self, witnesses: None):
        yield


@contextmanager
def stale_brokers_are_fenced_but_keep_serving() -> Iterator[None]:
    """Breaks "revoked everywhere"."""
    with patch.object(Server, "suspend", lambda self, is_suspended: None):
        yield


@contextmanager
def brokers_without_metadata_query_no_peer() -> Iterator[None]:
    """Breaks "revoked everywhere"."""
    with patch.object(StaleMetadataWatch, "_next_brokers", lambda self: []):
        yield


@contextmanager
def every_retry_is_logged() -> Iterator[None]:
    """Breaks "no log flood"."""
    with patch.object(Waits, "due", lambda self, subject, now_s: 0):
        yield


@contextmanager
def brokers_report_no_problems() -> Iterator[None]:
    """Breaks "truthful health"."""
    with patch("odradek.broker.upkeep.problems_of", lambda *parts, **named: ()):
        yield


@contextmanager
def corruption_is_found_but_not_repaired() -> Iterator[None]:
    """Breaks "truthful health", which requires a healthy cluster at the end."""
    with patch.object(Healer, "_on_damage", lambda self, name: None):
        yield


def _under(inject) -> Scenario:
    (fault,) = (fault for fault in faults.FAULTS if fault.inject is inject)
    return partial(simulate_lasting_fault, fault=fault)


PLANTED_LASTING_BUGS: Mapping[Plant, Scenario] = {
    full_replicas_keep_their_leadership: _under(faults.full_disk),
    unreachable_brokers_keep_their_leadership: _under(faults.blocked_ports),
    stale_brokers_are_fenced_but_keep_serving: _under(faults.disk_kept_full),
    brokers_without_metadata_query_no_peer: _under(faults.one_way_link),
    every_retry_is_logged: _under(faults.disk_kept_full),
    brokers_report_no_problems: _under(faults.full_disk),
    corruption_is_found_but_not_repaired: _under(faults.corrupting_disk),
}
