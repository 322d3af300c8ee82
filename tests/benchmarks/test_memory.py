"""Memory that was made the machine's own is free for the broker, and yet nowhere free as a whole block."""

from __future__ import annotations

import mmap
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks.brokers.memory import BLOCK_BYTES, memory_at_hand

BLOCKS_COUNT = 128


def anonymous_bytes() -> int:
    """Counted page by page, which the resident set of a process is not."""
    lines = Path("/proc/self/smaps_rollup").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Anonymous:")) * 1024


def print_anonymous_bytes() -> None:
    before = anonymous_bytes()
    with memory_at_hand(BLOCKS_COUNT * BLOCK_BYTES):
        meanwhile = anonymous_bytes()
    print(before, meanwhile, anonymous_bytes())


@pytest.mark.skipif(not Path("/sys/kernel/mm/transparent_hugepage").exists(), reason="this system has no huge pages")
def test_one_page_of_each_block_is_kept_until_the_end(pytestconfig) -> None:
    """The counts are those of a whole process, and this one has the threads and the heap of earlier tests."""
    kept_bytes = BLOCKS_COUNT * mmap.PAGESIZE
    program = "from tests.benchmarks.test_memory import print_anonymous_bytes; print_anonymous_bytes()"

    output = subprocess.check_output([sys.executable, "-c", program], cwd=pytestconfig.rootpath)

    before, meanwhile, after = map(int, output.split())
    assert meanwhile - after >= kept_bytes // 2
    assert meanwhile - before <= 8 * kept_bytes
