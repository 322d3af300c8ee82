"""The batch that coordinators write has the bytes of any other batch."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as some

from odradek.records.builder import encode_batch
from odradek.records.plain_batch import PlainBatch
from odradek.records.record import Record

NOW_MS = 1_700_000_000_123


@given(
    entries=some.lists(
        some.tuples(some.none() | some.binary(max_size=200), some.none() | some.binary(max_size=9000)), min_size=1, max_size=150
    ),
    base_sequence=some.sampled_from([-1, 0]),
)
def test_plain_batch_has_the_bytes_of_the_builder(entries: list[tuple[bytes | None, bytes | None]], base_sequence: int) -> None:
    batch = PlainBatch(NOW_MS)
    for key, value in entries:
        batch.add(key, value)

    assert batch.encoded(base_sequence) == encode_batch(
        [Record(0, NOW_MS, key, value) for key, value in entries], base_sequence=base_sequence
    )
