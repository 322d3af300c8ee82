"""Restores a point into the directories of some stopped nodes. It only reads from the bucket.

    restore = Restore(reader, state, plan, nodes, threads, sleep)
    restore.run(clock, rng)

Each directory is marked before anything else is written to it, and a node does not start on a marked directory. The marker has the plan,
so `run` can be repeated after any interruption. Each batch is downloaded once, however many of these nodes have a replica of it.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import ExitStack
from typing import Final, final

from odradek.backup.batches import read_batches, wanted_extents
from odradek.backup.errors import BackupError
from odradek.backup.incomplete_restore import endings_of, restorable_state
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.backup.restore_plan import RestorePlan
from odradek.backup.restored_logs import NodeDirectories, RestoredLogs, replicas_on
from odradek.backup.restored_metadata import image_checksum, restored_image
from odradek.base.clock import Clock
from odradek.broker.formatting import HARMLESS_NAMES
from odradek.broker.quorum.stopped_node import install_image
from odradek.metadata.feature_levels import require_supported
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from odradek.standby.snapshot import PartitionKey
from odradek.storage.directories.meta_properties import MetaProperties, read_meta_properties, write_meta_properties
from odradek.storage.directories.restore_marker import RESTORE_MARKER, mark_downloading, unfinished_token, unmark
from odradek.storage.files.filesystem import FileSystem

# An interruption repeats at most this much. A checkpoint flushes every log, so more logs make it rarer.
CHECKPOINT_BYTES: Final = 256 << 20
LOGS_PER_CHECKPOINT_STEP: Final = 1_000
# For all nodes together. A shell often allows only 256 descriptors.
OPEN_FILES_MAX: Final = 160
# No connection to this address succeeds. The voter replaces it with its own when it starts.
_NO_ENDPOINT: Final = VoterEndpoint("CONTROLLER", "127.0.0.1", 0)


def check_empty(filesystem: FileSystem, path: str) -> None:
    """Raises BackupError if a restore would overwrite something."""
    if not filesystem.exists(path):
        return
    if not filesystem.is_directory(path):
        raise BackupError(f"{path} is not a directory")
    # An interruption can leave the temporary file of the marker.
    names = [name for name in filesystem.list_names(path) if name not in HARMLESS_NAMES and not name.startswith(f"{RESTORE_MARKER}.")]
    if names:
        raise BackupError(f"{path} is not empty (it holds {min(names)}), and a restore overwrites nothing; choose an empty directory")


@final
class Restore:
    """`sleep` waits before a retry. Every method can raise `BackupError`, `StoreError`, `StartRefused`, `StorageFailure` and `OSError`."""

    def __init__(
        self,
        reader: HistoryReader,
        state: ClusterState,
        plan: RestorePlan,
        nodes: Sequence[NodeDirectories],
        threads: Executor,
        sleep: Callable[[float], None],
    ) -> None:
        require_supported(state.metadata.features.levels(), f"the backup of Odradek {state.origin.release}")
        self._reader = reader
        self._state = restorable_state(state)
        self._plan = plan
        self._nodes = nodes
        self._threads = threads
        self._sleep = sleep
        self.image = restored_image(state, plan)
        if plan.metadata_checksum not in (0, image_checksum(self.image)):
            raise BackupError(
                "another release of Odradek has started this restore; use the same one on every machine, and in every attempt"
            )

    def sizes(self) -> Mapping[PartitionKey, int]:
        """The bytes to download for each partition of these nodes. This reads only headers, and checks that they cover every offset."""
        offsets = {key: 0 for node in self._nodes for key in replicas_on(self.image, node.node_id)}
        sizes: Counter[PartitionKey] = Counter()
        for wanted in wanted_extents(self._reader, self._state, offsets, self._threads, self._sleep):
            sizes[wanted.located.extent.key] += wanted.located.extent.size
        return sizes

    def run(self, clock: Clock, rng: random.Random, on_progress: Callable[[int], None] = lambda _: None) -> None:
        """`on_progress` gets the number of bytes that these nodes have, counting each partition once."""
        nodes = [node for node in self._nodes if not self._is_complete(node)]
        for node in nodes:
            self._format(node, clock.now_ms())
        with ExitStack() as locks:
            targets = []
            for node in nodes:
                target = RestoredLogs(node, self._state.topics, clock, rng, OPEN_FILES_MAX // len(nodes), self._threads)
                locks.callback(target.release)
                target.open(self.image)
                targets.append(target)
            self._download(targets, on_progress)
            endings = endings_of(self._reader, self._state, self._threads, self._sleep)
            for target in targets:
                target.close(endings)
                self._install_metadata(target.node)
        for node in nodes:
            for path in node.paths:
                unmark(node.filesystem, path)

    def _is_complete(self, node: NodeDirectories) -> bool:
        return all(self._is_formatted(node, path) and unfinished_token(node.filesystem, path) is None for path in node.paths)

    def _is_formatted(self, node: NodeDirectories, path: str) -> bool:
        identity = read_meta_properties(node.filesystem, path)
        return identity is not None and identity.cluster_id == self._plan.cluster_id

    def _format(self, node: NodeDirectories, now_ms: int) -> None:
        filesystem, token = node.filesystem, self._plan.token
        for path in node.paths:
            if unfinished_token(filesystem, path) != token and not self._is_formatted(node, path):
                check_empty(filesystem, path)
        for path in node.paths:
            filesystem.make_directories(path)
            filesystem.fsync_directory(path.rpartition("/")[0] or "/")
            mark_downloading(filesystem, path, token)
        for position, path in enumerate(node.paths):
            if not self._is_formatted(node, path):
                directory_id = self._plan.directory_id(node.node_id, position)
                identity = MetaProperties(cluster_id=self._plan.cluster_id, node_id=node.node_id, directory_id=directory_id)
                write_meta_properties(filesystem, path, identity, now_ms)

    def _download(self, targets: Sequence[RestoredLogs], on_progress: Callable[[int], None]) -> None:
        holders: dict[PartitionKey, list[RestoredLogs]] = {}
        for target in targets:
            for key in target.logs:
                holders.setdefault(key, []).append(target)
        shortest = {
            key: min((target.logs[key] for target in found), key=lambda held: held.log_end_offset) for key, found in holders.items()
        }
        offsets = {key: held.log_end_offset for key, held in shortest.items()}
        done_bytes = checkpointed_bytes = sum(segment.size for held in shortest.values() for segment in held.segments)
        interval_bytes = CHECKPOINT_BYTES * (1 + len(holders) // LOGS_PER_CHECKPOINT_STEP)
        on_progress(done_bytes)
        for key, batches in read_batches(self._reader, self._state, offsets, self._threads, self._sleep):
            for target in holders[key]:
                target.append(key, batches)
            done_bytes += len(batches)
            on_progress(done_bytes)
            if done_bytes - checkpointed_bytes >= interval_bytes:
                checkpointed_bytes = done_bytes
                for target in targets:
                    target.checkpoint()

    def _install_metadata(self, node: NodeDirectories) -> None:
        voter_id = self._plan.voter_id
        voters = None
        if voter_id is not None:
            voters = VoterSet.of([Voter(key=VoterKey(voter_id, self._plan.directory_id(voter_id, 0)), endpoints=(_NO_ENDPOINT,))])
        node.filesystem.make_directories(metadata_log_directory(node.metadata_path))
        install_image(node.filesystem, node.metadata_path, self.image, voters)
        node.filesystem.fsync_directory(node.metadata_path)
