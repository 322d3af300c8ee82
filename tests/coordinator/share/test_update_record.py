"""An update record has the bytes of the generated classes."""

import pytest

from odradek.base.identifiers import Uuid
from odradek.coordinator.record import MessageRecord
from odradek.coordinator.share.records import UpdateRecord
from odradek.coordinator.share.state import ShareKey, StateBatch, StateUpdate
from odradek.protocol.internal_records.share import ShareUpdateKey, ShareUpdateValue, ShareUpdateValueStateBatch


@pytest.mark.parametrize("gap_summary", [0, 2**40])
@pytest.mark.parametrize("complete_count", [-2, -1, 0, 2**31 - 1])
@pytest.mark.parametrize("batches", [[], [StateBatch(2**40, 2**63 - 1, 4, 2**15 - 1), StateBatch(-1, 0, -128, -1)] * 70])
def test_update_is_encoded_as_by_the_generated_classes(complete_count, batches, gap_summary):
    key = ShareKey("jöbs", Uuid(bytes(range(16))), 3)
    value = ShareUpdateValue(9, -1, 2**40, complete_count, [ShareUpdateValueStateBatch(*batch) for batch in batches], gap_summary)
    generated = MessageRecord(ShareUpdateKey(*key), value)

    record = UpdateRecord(key, StateUpdate(5, -1, 2**40, complete_count, batches, gap_summary), 9)

    assert (record.encoded_key(), record.encoded_value()) == (generated.encoded_key(), generated.encoded_value())
