"""A source reports progress only for records that Kafka has acknowledged."""

from types import SimpleNamespace

from odradek.connect.core.acknowledged import Acknowledged


def test_a_receipt_waits_for_all_earlier_records_and_for_no_later_one():
    acknowledged = Acknowledged()
    first, second, later = (SimpleNamespace(is_done=False, error=None) for _ in range(3))
    acknowledged.add({}, {"position": 1}, first)
    acknowledged.add({}, {"position": 2}, second)
    is_delivered = acknowledged.receipt()
    acknowledged.add({}, {"position": 3}, later)

    second.is_done = True
    assert not is_delivered()
    first.is_done = True
    assert is_delivered()
