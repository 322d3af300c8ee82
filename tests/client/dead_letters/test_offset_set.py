"""`OffsetSet` agrees with Python's set, also across its chunks and through its stored forms."""

import random

import pytest

from odradek.client.dead_letters.core.offset_set import OffsetSet
from tests.sampling import random_seed

SPAN = 13_000


def test_offset_set_equals_a_plain_set():
    seed = random_seed()
    print(f"seed {seed}")
    rng = random.Random(seed)
    for _ in range(10):
        offsets, expected = OffsetSet(), set()
        for _ in range(20):
            first = rng.choice([offsets.floor, offsets.floor + 1, 4_096, 8_191, rng.randrange(SPAN)])
            until = first + rng.choice([0, 1, 1, 7, 300, 4_096])
            target = rng.choice([offsets, OffsetSet()])
            target.add_range(first, until)
            if target is not offsets:
                offsets.update(target)
            expected.update(range(first, until))

            assert [offset for members in offsets.ranges() for offset in members] == sorted(expected)
            assert offsets.floor not in expected
            assert offsets.gap_count == len(list(offsets.gaps())) == max(expected, default=-1) + 1 - len(expected)
            assert OffsetSet.parse(offsets.packed()) == OffsetSet.parse(offsets.text(1_000)) == offsets
        assert {offset for offset in range(offsets.end + 5) if offset in offsets} == expected


@pytest.mark.parametrize("text", ["x", "bitmap:!", "bitmap:AAAA", OffsetSet(5).packed()[:-4], "5-999999999999999"])
def test_corrupt_text_is_rejected(text):
    with pytest.raises(ValueError):  # noqa: PT011
        OffsetSet.parse(text)
