"""Bugs of the share partition leader, one for each guarantee of `checkers/share_history.py`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from unittest.mock import patch

from odradek.broker.share import share_partition
from odradek.broker.share.dead_letter_producer import DeadLetterProducer
from odradek.broker.share.in_flight import ACKNOWLEDGED, ACQUIRED, AVAILABLE
from odradek.broker.share.share_partition import SharePartition
from tests.simulator.share_simulation import simulate_share_group
from tests.system.simulation.planted_moments import Plant, Scenario


@contextmanager
def dead_letters_are_archived_without_a_write() -> Iterator[None]:
    """Breaks "no record is lost"."""

    async def produce_nothing(*_: object) -> None:
        return

    with patch.object(DeadLetterProducer, "send", produce_nothing):
        yield


@contextmanager
def new_share_leaders_ignore_stored_acknowledgements() -> Iterator[None]:
    """Breaks "no redelivery after a confirmed acknowledgement"."""
    load = SharePartition.__init__

    def load_without(self, start_offset, stored=()):
        load(self, start_offset, [batch for batch in stored if batch.delivery_state != ACKNOWLEDGED])

    with patch.object(SharePartition, "__init__", load_without):
        yield


@contextmanager
def ending_a_share_session_releases_every_member() -> Iterator[None]:
    """Breaks "one member holds a record at a time"."""

    def release_all(self, member_id, rules):
        return [self._take_away(run, rules) for run in self.records.runs if run.state == ACQUIRED]

    with patch.object(SharePartition, "release_member", release_all):
        yield


@contextmanager
def delivery_limit_is_not_applied() -> Iterator[None]:
    """Breaks "the delivery limit holds"."""
    with patch.object(share_partition, "_state_after_failure", lambda run, rules: AVAILABLE):
        yield


PLANTED_SHARE_BUGS: Mapping[Plant, Scenario] = dict.fromkeys(
    (
        dead_letters_are_archived_without_a_write,
        new_share_leaders_ignore_stored_acknowledgements,
        ending_a_share_session_releases_every_member,
        delivery_limit_is_not_applied,
    ),
    simulate_share_group,
)
