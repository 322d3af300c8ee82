"""A transaction ends at a partition while the partition's leader still asks its coordinator, on another broker, whether it is open."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.transactions.remote_coordinators import TransactionCheck
from odradek.storage.producers.entry import ProducerEntry
from tests.broker.small_node import SmallNode

PRODUCER_ID, EPOCH = 7, 3


@pytest.mark.parametrize(
    ("marker_epoch", "expected"), [(EPOCH + 1, ErrorCode.INVALID_PRODUCER_EPOCH), (EPOCH, ErrorCode.CONCURRENT_TRANSACTIONS)]
)
def test_marker_during_verification_is_fatal_only_if_it_has_a_higher_epoch(marker_epoch: int, expected: ErrorCode) -> None:
    """In transaction version 2, the marker of the previous transaction has the producer's current epoch."""
    node = SmallNode()
    node.create_topic("orders")
    partition = node.partition("orders")
    check = TransactionCheck("copier", (PRODUCER_ID, EPOCH), [partition], True, lambda _: None)

    # As `TransactionMarkers` does it.
    partition.log.producers.entries[PRODUCER_ID] = ProducerEntry(PRODUCER_ID, marker_epoch)
    partition.take_guard(PRODUCER_ID)
    check.codes["orders", 0] = ErrorCode.NONE

    assert check.take_result() == {("orders", 0): expected}
