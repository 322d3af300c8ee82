"""Memory that was made the machine's own is free for the broker, and yet nowhere free as a whole block."""

from __future__ import annotations

import mmap
from pathlib import Path

import pytest

from benchmarks.brokers.memory import BLOCK_BYTES, memory_at_hand

BLOCKS_COUNT = 128


def anonymous_bytes() -> int:
    """Counted page by page, which the resident set of a process is not."""
    lines = Path("/proc/self/smaps_rollup").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Anonymous:")) * 1024


@pytest.mark.skipif(not Path("/sys/kernel/mm/transparent_hugepage").exists(), reason="this system has no huge pages")
def test_one_page_of_each_block_is_kept_until_the_end() -> None:
    kept_bytes = BLOCKS_COUNT * mmap.PAGESIZE
    before = anonymous_bytes()

    with memory_at_hand(BLOCKS_COUNT * BLOCK_BYTES):
        meanwhile = anonymous_bytes()

    assert meanwhile - anonymous_bytes() >= kept_bytes // 2
    assert meanwhile - before <= 8 * kept_bytes
