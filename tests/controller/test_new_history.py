import pytest

from odradek.base.restored_history import first_producer_id, generation_at
from odradek.controller.new_history import new_history_records, required_generation
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE
from odradek.metadata.restore_generation import generation_record
from odradek.protocol.internal_records.metadata import ProducerIdsRecord

NOW_MS = 1_783_000_000_000
NOW = generation_at(NOW_MS)


def reached(generation):
    return ProducerIdsRecord(broker_id=-1, broker_epoch=-1, next_producer_id=first_producer_id(generation))


@pytest.mark.parametrize(
    ("records", "epochs", "marked", "expected"),
    [
        pytest.param([], (5, 2_000_000), 0, None, id="never restored"),
        pytest.param([], (5, NOW), NOW - 9, NOW - 9, id="first controller"),
        pytest.param([], (5, NOW), 0, NOW, id="first controller has a new disk"),
        pytest.param([generation_record(NOW)], (NOW, NOW + 1), 0, NOW, id="interrupted"),
        pytest.param([generation_record(NOW), reached(NOW)], (NOW, NOW + 1), NOW + 9, None, id="later controller"),
        pytest.param([reached(NOW - 99)], (5, 6), NOW + 9, NOW + 9, id="earlier release, not started yet"),
        pytest.param([reached(NOW - 99)], (5, 6), NOW - 9, None, id="earlier release, has run since"),
    ],
)
def test_one_restore_starts_one_history(records, epochs, marked, expected):
    delta = MetadataDelta(EMPTY_IMAGE)
    for record in records:
        delta.replay(record)
    image = delta.apply(9, epochs[0], NOW_MS)
    written = new_history_records(image, required_generation(image, epochs[1], marked, NOW_MS))
    assert written == ([] if expected is None else [generation_record(expected), reached(expected)])
