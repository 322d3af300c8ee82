"""SipHash-1-3 with 128-bit output, which the cleaner uses to identify keys. Compiled by mypyc.

Python's dictionaries hash strings with the 64-bit variant. The digest depends on a secret, so a producer cannot craft colliding keys. It is
implemented here because it runs twice per record: a library call, with its key copy and result object, costs three times as much as all the
other work.
"""

from __future__ import annotations

from typing import Final

from librt.strings import read_u64_le
from mypy_extensions import i64, u64

# The mask is free in compiled code, where integers have 64 bits.
MASK: Final[u64] = 0xFFFF_FFFF_FFFF_FFFF
COMPRESSION_WORDS: Final[i64] = 8
FINAL_ROUNDS: Final[i64] = 3
FIRST_OUTPUT: Final[u64] = 0xEE
SECOND_OUTPUT: Final[u64] = 0xDD


def key_digest(data: bytes, begin: i64, end: i64, secret_0: u64, secret_1: u64) -> tuple[u64, u64]:
    """The digest of `data[begin:end]`, as two 64-bit integers."""
    v0: u64 = secret_0 ^ 0x736F_6D65_7073_6575
    v1: u64 = secret_1 ^ 0x646F_7261_6E64_6F6D ^ FIRST_OUTPUT
    v2: u64 = secret_0 ^ 0x6C79_6765_6E65_7261
    v3: u64 = secret_1 ^ 0x7465_6462_7974_6573
    first: u64 = 0
    words = (end - begin) // COMPRESSION_WORDS
    # One extra round for the trailing bytes and the length.
    input_rounds = words + 1
    for step in range(input_rounds + 2 * FINAL_ROUNDS):
        word: u64 = 0
        if step < words:
            word = read_u64_le(data, begin + step * COMPRESSION_WORDS)
        elif step == words:
            word = _last_word(data, begin, end)
        elif step == input_rounds:
            v2 ^= FIRST_OUTPUT
        elif step == input_rounds + FINAL_ROUNDS:
            first = v0 ^ v1 ^ v2 ^ v3
            v1 ^= SECOND_OUTPUT
        v3 ^= word
        v0 = (v0 + v1) & MASK
        v1 = ((v1 << 13) | (v1 >> 51)) & MASK ^ v0
        v0 = ((v0 << 32) | (v0 >> 32)) & MASK
        v2 = (v2 + v3) & MASK
        v3 = ((v3 << 16) | (v3 >> 48)) & MASK ^ v2
        v0 = (v0 + v3) & MASK
        v3 = ((v3 << 21) | (v3 >> 43)) & MASK ^ v0
        v2 = (v2 + v1) & MASK
        v1 = ((v1 << 17) | (v1 >> 47)) & MASK ^ v2
        v2 = ((v2 << 32) | (v2 >> 32)) & MASK
        v0 ^= word
    return first, v0 ^ v1 ^ v2 ^ v3


def _last_word(data: bytes, begin: i64, end: i64) -> u64:
    """The trailing bytes, with the length in the highest byte."""
    size = end - begin
    word: u64 = u64(size & 0xFF) << 56
    position = end - size % COMPRESSION_WORDS
    shift: u64 = 0
    while position < end:
        word |= u64(data[position]) << shift
        shift += 8
        position += 1
    return word
