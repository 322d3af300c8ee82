"""The faults that stay on one node, each with the longest pause of writes that it may cause at the default timeouts."""

from __future__ import annotations

import asyncio
import errno
import random
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from odradek.records.batch import iterate_batches
from odradek.storage.files.names import LOG_SUFFIX
from tests.simulator.lasting.cluster import DISK_BYTES, NODE_IDS, TIMEOUT_MS, TOPIC, SmallCluster
from tests.simulator.machine.disk_operations import CHANGES, OPENINGS
from tests.simulator.machine.node import SimulatedNode
from tests.simulator.machine.shortages import GROWING, Shortage

# Longer than the fault lasts.
STALL_MS = 55_000
CORRUPTION_PAUSE_S = 4
# No checksum covers a batch's leader epoch.
LEADER_EPOCH_BYTES = range(12, 16)


@dataclass(frozen=True)
class LastingFault:
    """`inject` causes the fault for the duration of its block."""

    inject: Callable[[SmallCluster, SimulatedNode, random.Random], AbstractContextManager[None]]
    pause_s_max: int
    # A pattern for what the brokers must report about the node, unless the fault can pass unnoticed.
    symptom: str | None = None
    request_timeout_ms: int = TIMEOUT_MS
    # Whether the node may exit.
    is_fatal: bool = False
    # A node that reaches no other node cannot distinguish that from a lost quorum, so it keeps serving its old metadata.
    is_isolating: bool = False

    @property
    def name(self) -> str:
        return self.inject.__name__


@contextmanager
def full_disk(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """Another program takes all or nearly all free space, once."""
    left_bytes = rng.choice((0, 1_000, 800_000))
    mount = node.disk.mount()
    mount.write_bytes("/other", bytes(DISK_BYTES - node.disk.used_bytes - left_bytes), sync=False)
    yield
    mount.unlink("/other")


@contextmanager
def disk_kept_full(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """Another program also takes all space that becomes free."""
    node.disk.capacity_bytes = DISK_BYTES // 1_000
    yield
    node.disk.capacity_bytes = DISK_BYTES


@contextmanager
def exceeded_quota(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """Writes fail although the file system reports free space. The metadata log may be on another volume."""
    spared = rng.choice(("__cluster_metadata", "no path"))
    node.disk_fault = Shortage(rng, GROWING, (errno.EDQUOT,), lambda path: spared not in path, refused_ratio=1)
    yield
    node.disk_fault = None


@contextmanager
def read_only_disk(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    node.disk_fault = Shortage(rng, CHANGES, (errno.EROFS,), refused_ratio=1)
    yield
    node.disk_fault = None


@contextmanager
def slow_disk(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    node.slow_down_disk(rng.choice((200, 1_500, 5_000, STALL_MS)))
    yield
    node.slow_down_disk(0)


@contextmanager
def corrupting_disk(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """Every few seconds, a bit flips in a closed segment."""
    mount = node.disk.mount()
    intact: dict[str, bytes] = {}

    async def corrupt() -> None:
        while True:
            directory = f"/data/{TOPIC}-{rng.randrange(len(NODE_IDS))}"
            closed = sorted(name for name in mount.list_names(directory) if name.endswith(LOG_SUFFIX))[:-1]
            path = f"{directory}/{rng.choice(closed)}"
            batch = rng.choice(list(iterate_batches(intact.setdefault(path, mount.read_bytes(path)))))
            position = rng.choice([position for position in range(batch.header.size) if position not in LEADER_EPOCH_BYTES])
            mount.stored_file(path).flip_bit(batch.position + position, rng.randrange(8))
            cluster.scene.note("fate", "a bit flips", {"path": path, "offset": batch.header.base_offset, "byte": position})
            await asyncio.sleep(CORRUPTION_PAUSE_S * rng.random() * 2)

    corrupting = asyncio.create_task(corrupt())
    yield
    corrupting.cancel()


@contextmanager
def exhausted_descriptors(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    host = cluster.world.around.network.host(node.name)
    host.has_descriptors = False
    node.disk_fault = Shortage(rng, OPENINGS, (errno.EMFILE,), refused_ratio=1)
    yield
    host.has_descriptors = True
    node.disk_fault = None


@contextmanager
def one_way_link(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """One direction between the node and one other node drops everything."""
    yield from _cut_one_way(cluster, node, rng, others_count=1)


@contextmanager
def one_way_links(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """The same, between the node and both other nodes. Clients still reach it."""
    yield from _cut_one_way(cluster, node, rng, others_count=2)


@contextmanager
def blocked_ports(cluster: SmallCluster, node: SimulatedNode, rng: random.Random) -> Iterator[None]:
    """A firewall drops all inbound connections. The node's heartbeats and fetches still work."""
    with cluster.world.around.network.host(node.name).firewall():
        yield


def _cut_one_way(cluster: SmallCluster, node: SimulatedNode, rng: random.Random, *, others_count: int) -> Iterator[None]:
    others = rng.sample([other.name for other in map(cluster.node, NODE_IDS) if other is not node], others_count)
    is_outgoing = rng.random() < 0.5
    links = [(node.name, other) if is_outgoing else (other, node.name) for other in others]
    cluster.world.around.network.links.cut(links)
    yield
    cluster.world.around.network.links.mend(links)


FAULTS = (
    LastingFault(full_disk, 5, "is full"),
    LastingFault(disk_kept_full, 25, "is fenced"),
    LastingFault(exceeded_quota, 25, "is full|is fenced"),
    LastingFault(read_only_disk, 15, "is fenced", is_fatal=True),
    LastingFault(slow_disk, 40, request_timeout_ms=5_000),
    LastingFault(exhausted_descriptors, 25, "does not respond"),
    LastingFault(corrupting_disk, 5),
    # A follower that is cut off from its leader alone leaves the ISR after `replica.lag.time.max.ms`.
    LastingFault(one_way_link, 40),
    LastingFault(one_way_links, 40, "is fenced", is_isolating=True),
    LastingFault(blocked_ports, 40, "does not respond"),
)
