"""Memory goes back when its load has gone: at once where nothing holds it, and to the system with the next look."""

from __future__ import annotations

import gc
import platform
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from odradek.broker.spare_memory import (
    BUFFER_BYTES_MIN,
    CONNECTIONS_GONE_MIN,
    OPENED_PARTITIONS_MIN,
    FrozenGarbage,
    SpareMemory,
    SurvivorFreezer,
)
from odradek.client.errors import ConnectionLost
from odradek.net.listener import _plain_host
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.fetch import FetchRequest, FetchResponse
from tests.broker.fetch.reader import by_name
from tests.support.node_in_process import NodeInProcess

# What there is one of for each connection, waiting request, or change of the metadata.
MANY = {"FrameConnection", "SocketTransport", "HeldResponse", "ParkedFetch", "Parking", "Timer", "PartitionFetch", "MetadataDelta"}


class Watched:
    """A server whose load is said by the test, and what was done about it."""

    def __init__(self, opened_count: int = 0) -> None:
        self.connections_count = 0
        self.unused_bytes = 0
        self.done: list[str] = []
        self.memory = SpareMemory(self, lambda: self.done.append("collect"), lambda: self.done.append("return"), opened_count=opened_count)

    def drop_unused_buffers(self) -> int:
        dropped, self.unused_bytes = self.unused_bytes, 0
        return dropped

    def look_at(self, *counts: int) -> list[str]:
        for count in counts:
            self.connections_count = count
            self.memory.look()
        return self.done


@pytest.mark.parametrize("counts", [(0, 0), (10_000, 10_000), (10_000, 6_000), (CONNECTIONS_GONE_MIN - 1, 0)])
def test_nobody_waits_for_a_collection_while_the_load_lasts_or_was_small(counts: tuple[int, ...]) -> None:
    assert Watched().look_at(*counts) == []


@pytest.mark.parametrize("counts", [(10_000, 5, 5, 5), (1_000, 800, 600, 400, 400)])
def test_memory_goes_back_once_when_most_connections_have_gone(counts: tuple[int, ...]) -> None:
    assert Watched().look_at(*counts) == ["collect", "return"]


def test_addresses_of_connections_that_have_gone_are_not_kept() -> None:
    watched = Watched()
    watched.memory = SpareMemory(watched)
    _plain_host("127.0.0.9")

    watched.look_at(10_000, 0)

    assert _plain_host.cache_info().currsize == 0


def test_what_a_start_with_many_partitions_has_left_goes_back_once() -> None:
    assert Watched(OPENED_PARTITIONS_MIN).look_at(0, 0) == ["return"]
    assert Watched(OPENED_PARTITIONS_MIN - 1).look_at(0, 0) == []


def test_pages_of_unused_buffers_go_back_without_a_collection() -> None:
    watched = Watched()
    watched.unused_bytes = BUFFER_BYTES_MIN

    assert watched.look_at(3, 3) == ["return"]


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc keeps them, and can be asked")
def test_free_pages_in_the_midst_of_the_heap_go_back_to_the_system() -> None:
    program = """
from odradek.broker.spare_memory import return_free_pages
def resident_pages(): return int(open("/proc/self/statm").read().split()[1])
parts = [b"x" * (50_000 + number) for number in range(1_000)]
del parts[:-1]
before = resident_pages()
return_free_pages()
print(resident_pages() / before)
"""
    assert float(subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout) < 0.6


@contextmanager
def left_to_the_collector() -> Iterator[set[str]]:
    """Afterwards: the classes of what the block has made that nobody needs and that only a collection frees."""
    names: set[str] = set()
    gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        yield names
        gc.collect()
        # A client that an earlier test has left in this process can still be trying to reach its stopped broker.
        of_node = (unreachable for unreachable in gc.garbage if not isinstance(unreachable, ConnectionLost | ConnectionRefusedError))
        names.update(type(unreachable).__name__ for unreachable in of_node)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()


def test_connections_waiting_fetches_and_changes_of_metadata_are_freed_without_a_collection() -> None:
    """A node collects nothing while it starts, and never what was there at its end or when it had loaded all modules."""

    def fetch(wait_ms: int) -> FetchRequest:
        return FetchRequest(max_wait_ms=wait_ms, min_bytes=1, topics=[by_name("orders")])

    with NodeInProcess() as node, left_to_the_collector() as names:
        staying, leaving = node.client(), node.client()
        topic = CreatableTopic(name="orders", num_partitions=1, replication_factor=1)
        staying.request(CreateTopicsRequest(topics=[topic], timeout_ms=10_000), CreateTopicsResponse, 7)
        leaving.request(fetch(1), FetchResponse, 12)
        leaving.send(fetch(60_000), 12)
        leaving.close()
        # Each takes turns of its own, in which the node reads on what the other has sent: the request, and its end.
        for _ in range(5):
            assert staying.request(fetch(1), FetchResponse, 12).responses[0].partitions[0].error_code == 0
        staying.close()

    assert not names & MANY


def test_only_the_survivors_of_a_long_full_collection_are_frozen() -> None:
    now_s, frozen_at = 0.0, []
    freezer = SurvivorFreezer(lambda: now_s, lambda: frozen_at.append(now_s))

    for generation, ended_s in ((1, 5.0), (2, 5.01), (2, 6.0)):
        freezer("start", {"generation": generation})
        now_s = ended_s
        freezer("stop", {"generation": generation})

    assert frozen_at == [6.0]


def test_frozen_cycle_is_freed_when_the_heap_has_doubled():
    program = """
import gc, sys, weakref
from odradek.broker.spare_memory import FrozenGarbage
class Cycle: pass
garbage, cycle = FrozenGarbage(), Cycle()
cycle.itself, cycle.load, alive = cycle, [object() for _ in range(2 * sys.getallocatedblocks())], weakref.ref(cycle)
gc.freeze()
del cycle
gc.collect()
assert alive() is not None
garbage.check()
assert alive() is None
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_frozen_objects_are_collected_only_when_the_heap_has_doubled():
    heap, collected_at = [100], []
    garbage = FrozenGarbage(lambda: heap[-1], lambda: (collected_at.append(heap[-1]), heap.append(150)))

    for blocks in (199, 201, 299, 301):
        heap.append(blocks)
        garbage.check()

    assert collected_at == [201, 301]
