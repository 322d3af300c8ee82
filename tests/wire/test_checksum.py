"""CRC-32C against the values of RFC 3720, appendix B.4, and against another library."""

from __future__ import annotations

import random

import crc32c as other_library
import pytest

from odradek.wire.checksum import crc32c


@pytest.mark.parametrize(
    ("data", "expected"),
    [(b"", 0), (bytes(32), 0x8A9136AA), (b"\xff" * 32, 0x62A8AB43), (bytes(range(32)), 0x46DD794E), (b"123456789", 0xE3069283)],
)
def test_checksum_has_the_published_values(data: bytes, expected: int) -> None:
    assert crc32c(data) == crc32c(bytearray(data)) == crc32c(memoryview(data)) == expected


def test_checksum_continues_where_it_was_left() -> None:
    assert crc32c(b"56789", crc32c(b"1234")) == crc32c(b"123456789")


def test_checksum_equals_another_library_at_any_length_alignment_and_split():
    seed = random.randrange(1 << 32)
    print("seed", seed)
    rng = random.Random(seed)
    data = memoryview(bytearray(rng.randbytes(1 << 17)))
    for size in [*range(600), *(rng.randrange(100_000) for _ in range(200))]:
        part = data[rng.randrange(64) :][:size]
        split = rng.choice((0, size, rng.randint(0, size)))
        assert crc32c(part) == crc32c(part[split:], crc32c(part[:split])) == other_library.crc32c(part)
