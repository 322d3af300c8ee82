"""What has to hold between nodes: one leader and one vote an epoch, the same metadata at the same offset, the same bytes in every replica.

All but the last are looked at all the time, in what the nodes log, write and publish; the bytes when everybody is quiet.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from typing import final

from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.raft.election_state import NOBODY, ElectionState
from odradek.raft.quorum_state_file import QUORUM_STATE
from odradek.raft.voters import VoterKey
from odradek.records.batch import iterate_batches
from odradek.storage.files.names import LOG_SUFFIX
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.machine.disk import SimulatedDisk
from tests.simulator.machine.node import SimulatedNode

# The trace event of a node that has lost its metadata log.
METADATA_DISK_REPLACED = "metadata disk is replaced"


@final
class ClusterWitness:
    """Hears of every leadership, every vote and every image; what cannot be goes to `mistakes`."""

    def __init__(self, mistakes: list[str]) -> None:
        self._mistakes = mistakes
        self._leader_of_epoch: dict[tuple[str, object], object] = {}
        self._image_at: dict[int, MetadataImage] = {}
        # What each voter has written down last, and where; and whom it has voted for in which epoch.
        self._election_of: dict[str, ElectionState] = {}
        self._vote_of: dict[tuple[str, int], VoterKey] = {}
        self._path_of: dict[str, str] = {}
        self._disk_of: dict[str, SimulatedDisk] = {}
        self.images_count = 0

    def watch(self, node: SimulatedNode) -> None:
        """Look at what the node says and keeps from now on."""
        self._disk_of[node.name] = node.disk
        node.metadata_subscriber = self
        node.disk.watch_replaced(partial(self._on_replaced, node.name))

    def on_note(self, who: str, event: str, fields: Mapping[str, object]) -> None:
        """As `Trace.on_note`."""
        if event == "starts":
            self._check_remembered(who)
        elif event == METADATA_DISK_REPLACED:
            # With a new directory id the node is a different voter (KIP-853).
            self._election_of.pop(who, None)
            self._vote_of = {key: vote for key, vote in self._vote_of.items() if key[0] != who}
        elif event == "INFO became leader":
            self._check_leader(f"{fields['partition']}", fields["leader_epoch"], who)
        elif event == "INFO quorum leadership changed":
            self._check_leader("the quorum", fields["epoch"], fields["leader"])

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """As `MetadataSubscriber`, of every node."""
        self.images_count += 1
        # The active controller has the time of its decision, the others that of the batch; nothing depends on it.
        image = replace(image, last_append_time_ms=-1)
        known = self._image_at.setdefault(image.offset, image)
        if known != image:
            self._mistakes.append(f"two nodes have other metadata at offset {image.offset}: {_difference(known, image)}")

    def _on_replaced(self, who: str, path: str, data: bytes) -> None:
        """As `SimulatedDisk.watch_replaced`: from now on others may hear of the epoch and the vote that are in `quorum-state`."""
        if not path.endswith(f"/{QUORUM_STATE}"):
            return
        state = ElectionState.from_json(data.decode())
        self._path_of[who] = path
        self._election_of[who] = state
        if state.voted is not None and self._vote_of.setdefault((who, state.epoch), state.voted) != state.voted:
            self._mistakes.append(f"{who} has voted for {self._vote_of[who, state.epoch]} and for {state.voted} in epoch {state.epoch}")

    def _check_remembered(self, who: str) -> None:
        """What a voter has told others is on its disk when it comes up again, whatever has ended it."""
        told = self._election_of.get(who)
        if told is None:
            return
        mount = self._disk_of[who].mount()
        path = self._path_of[who]
        found = ElectionState.from_json(mount.read_bytes(path).decode()) if mount.exists(path) else ElectionState()
        mount.end()
        # Who knows the leader of an epoch gives no vote in it any more, and need not remember that of its own.
        is_vote_forgotten = told.voted not in (None, found.voted) and found.leader_id == NOBODY
        if found.epoch < told.epoch or (found.epoch == told.epoch and is_vote_forgotten):
            self._mistakes.append(f"{who} has told others of {told} and comes up with {found}")

    def _check_leader(self, of: str, epoch: object, leader: object) -> None:
        known = self._leader_of_epoch.setdefault((of, epoch), leader)
        if known != leader:
            self._mistakes.append(f"{known} and {leader} both lead {of} in epoch {epoch}")


def check_replicas(nodes: Sequence[SimulatedNode], topic: str, index: int, end_offset: int) -> None:
    """Every replica holds the same bytes from the latest log start up to `end_offset`.

    Raises:
        BrokenPromise: one does not.
    """
    _compare({node.name: batches_of(node, topic, index) for node in nodes}, f"{topic}-{index}", end_offset)


def check_metadata_logs(nodes: Sequence[SimulatedNode]) -> None:
    """Every node has the same metadata records, as far as all have heard of them. Of what a snapshot stands for there are none.

    Raises:
        BrokenPromise: one has not.
    """
    images = [node.image for node in nodes]
    end_offset = min(-1 if image is None else image.offset for image in images) + 1
    logs = {node.name: batches_of(node, METADATA_TOPIC_NAME, 0) for node in nodes}
    _compare({name: log for name, log in logs.items() if log}, METADATA_TOPIC_NAME, end_offset)


def _compare(logs: Mapping[str, Mapping[int, bytes]], partition: str, end_offset: int) -> None:
    start_offset = max((min(log, default=0) for log in logs.values()), default=0)
    held = {name: [(base, data) for base, data in log.items() if start_offset <= base < end_offset] for name, log in logs.items()}
    if not held:
        return
    (first, expected), *others = held.items()
    for name, found in others:
        if found == expected:
            continue
        differing = next((one[0] for one, other in zip(expected, found, strict=False) if one != other), min(len(expected), len(found)))
        raise BrokenPromise(
            "equal replicas",
            f"{partition} below {end_offset} is not the same on {first} and {name}: {len(expected)} and {len(found)} batches, "
            f"the first that differs is at {differing}",
        )


def batches_of(node: SimulatedNode, topic: str, index: int) -> dict[int, bytes]:
    """The batches on a node's disk, page cache included, by base offset."""
    mount = node.disk.mount()
    batches: dict[int, bytes] = {}
    for directory in node.log_directories:
        path = f"{directory}/{topic}-{index}"
        if f"{topic}-{index}" not in mount.list_directories(directory):
            continue
        for name in sorted(mount.list_names(path)):
            if name.endswith(LOG_SUFFIX):
                batches |= _by_base_offset(mount.read_bytes(f"{path}/{name}"))
    mount.end()
    return batches


# What the first replica has, the others have as well.
@lru_cache(maxsize=8)
def _by_base_offset(data: bytes) -> Mapping[int, bytes]:
    return {batch.header.base_offset: data[batch.position : batch.position + batch.header.size] for batch in iterate_batches(data)}


def _difference(one: MetadataImage, other: MetadataImage) -> str:
    names = [name for name in one.__slots__ if getattr(one, name) != getattr(other, name)]
    return "; ".join(f"{name} {getattr(one, name)!r} and {getattr(other, name)!r}" for name in names)[:2000]
