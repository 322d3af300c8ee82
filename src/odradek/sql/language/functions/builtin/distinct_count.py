"""COUNT_DISTINCT, in a state of at most 16 KiB.

Up to 2,047 values, the state is the concatenation of their 64-bit hashes, and the count is exact unless two hashes collide.
Beyond that it is a HyperLogLog sketch with 2^14 one-byte registers, whose standard error is 0.8%. The length tells the two apart.
The state is stored, so the hash function and the layout must not change.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Any, Final

import xxhash

from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.signatures import CallSite, FunctionKind, Library
from odradek.sql.language.types.sql_types import BIGINT, BYTES

library: Final = Library("AGGREGATE", FunctionKind.AGGREGATE)

_REGISTERS: Final = 1 << 14
_RANK_BITS: Final = 64 - 14


def _canonical(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(sorted(f"{_canonical(key)}:{_canonical(item)}" for key, item in value.items())) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_canonical, value)) + "]"
    return ascii(value) if isinstance(value, (str, bytes)) else str(value)


def _hashes(state: bytes) -> list[bytes]:
    return [state[start : start + 8] for start in range(0, len(state), 8)]


def _register_and_rank(digest: bytes) -> tuple[int, int]:
    register, rest = divmod(int.from_bytes(digest), 1 << _RANK_BITS)
    return register, _RANK_BITS - rest.bit_length() + 1


def _sketch(hashes: list[bytes]) -> bytes:
    registers = bytearray(_REGISTERS)
    for register, rank in map(_register_and_rank, hashes):
        registers[register] = max(registers[register], rank)
    return bytes(registers)


def _add(state: bytes, value: Any) -> bytes:
    digest = xxhash.xxh64_digest(_canonical(value).encode())
    if len(state) < _REGISTERS:
        if digest in state:
            return state
        state += digest
        return state if len(state) < _REGISTERS else _sketch(_hashes(state))
    register, rank = _register_and_rank(digest)
    return state if state[register] >= rank else state[:register] + bytes([rank]) + state[register + 1 :]


def _merge(left: bytes, right: bytes) -> bytes:
    if len(left) < _REGISTERS and len(right) < _REGISTERS:
        hashes = list(dict.fromkeys(_hashes(left + right)))
        return b"".join(hashes) if len(hashes) * 8 < _REGISTERS else _sketch(hashes)
    return bytes(map(max, *(state if len(state) == _REGISTERS else _sketch(_hashes(state)) for state in (left, right))))


def _estimate(state: bytes) -> int:
    """Use the estimator from Otmar Ertl's "New cardinality estimation algorithms for HyperLogLog sketches", which needs no bias table."""
    if len(state) < _REGISTERS:
        return len(state) // 8
    empty = state.count(0)
    share = sigma = empty / _REGISTERS
    weight = 1.0
    while share > 1e-20:
        share *= share
        sigma += share * weight
        weight *= 2
    total, remaining = _REGISTERS * sigma, _REGISTERS - empty
    for rank in range(1, _RANK_BITS + 2):
        if not remaining:
            break
        count = state.count(rank)
        total += count * 0.5**rank
        remaining -= count
    return round(_REGISTERS * _REGISTERS / (2 * math.log(2)) / total)


@library.declare("APPROX_COUNT_DISTINCT", "ANY value -> BIGINT", "APPROX_COUNT_DISTINCT(x)", is_addition=True)
def _approximate_count(site: CallSite) -> Accumulator:
    """Counts the distinct values in at most 16 KiB of state. Above 2,047 values the count is an estimate with a standard error below 1%.
    `COUNT(DISTINCT value)` is exact."""
    return Accumulator(BYTES, BIGINT, bytes, _add, _merge, result=_estimate, grows=True)


@library.declare("COUNT_DISTINCT", "ANY value -> BIGINT", "COUNT_DISTINCT(x)")
def _count_distinct(site: CallSite) -> Accumulator:
    """Like APPROX_COUNT_DISTINCT, but an estimate gives a warning, or fails an ad hoc query of the standard dialect."""
    text = "a count above 2,047 is an estimate. COUNT(DISTINCT x) is exact, and APPROX_COUNT_DISTINCT(x) estimates without this warning"
    return replace(_approximate_count(site), caveat=lambda state: text if len(state) == _REGISTERS else None)
