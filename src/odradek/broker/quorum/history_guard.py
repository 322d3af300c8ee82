"""Stops a node before it replaces committed metadata with that of a quorum that has another history.

Raft assumes that every leader has all committed records. That is false if the controllers lost their disks and were formatted with the same
cluster id, or if they were restored twice within `raft.restores.HISTORY_GAP_MIN` seconds. A node that followed such a leader would lose its
metadata log, which may be the last copy, and would then set aside or delete its partitions.

The guard also stops a node whose cluster has elected a leader in a later history. After `odradek cluster rebuild`, the old voters can still
be a majority of their own quorum, and would otherwise run as a second cluster.

The high watermark is not stored, so after a restart the guard derives from the log itself which records were committed.
"""

from __future__ import annotations

import logging
from typing import Final, NoReturn, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.broker.quorum.stored_quorum import snapshot_to_load
from odradek.metadata.cluster import SWITCH_OFF
from odradek.metadata.record_codec import decode_metadata_records
from odradek.metadata.restore_generation import generation_in
from odradek.protocol.internal_records.metadata import BrokerRegistrationChangeRecord
from odradek.raft.events import ResponseReceived
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import NO_LEADER, FetchRequest, FetchResponse, VersionsResponse
from odradek.raft.metadata_log import MetadataLog
from odradek.raft.node import RaftNode
from odradek.raft.restore_file import SUPERSEDED_FILE, note_leader_epoch, superseding_epoch
from odradek.raft.restores import RESTORED_EPOCH_MIN, is_later_history
from odradek.raft.snapshot_files import Snapshot

log = logging.getLogger(__name__)

# This file blocks further starts. The other history keeps growing, and once it is longer, its offsets and epochs no longer reveal it.
LOST_METADATA_MARKER: Final = "odradek-lost-metadata"


@final
class HistoryGuard:
    """Every check raises StartRefused if the node must stop. A node that was just restored accepts any history."""

    def __init__(self, node: RaftNode, metadata_log: MetadataLog) -> None:
        self._node = node
        self._log = metadata_log
        self._marker_path = f"{metadata_log.directory}/{LOST_METADATA_MARKER}"
        # The peers that have reported an epoch below that of this node's last record, since its last successful fetch.
        self._outdated_peers: set[int] = set()
        self._has_quorum_regressed = False

    def check_start(self) -> None:
        if self._log.filesystem.exists(self._marker_path):
            self._reject_lost_metadata("an earlier run detected this")
        if self._node.has_missed_restore(superseding_epoch(self._log.filesystem, self._log.directory)):
            self._reject_superseded()

    def check_response(self, outcome: ResponseReceived) -> None:
        """Call this before the replica handles the response."""
        request, response, node = outcome.request, outcome.response, self._node
        if isinstance(response, VersionsResponse):
            return
        if response.leader.leader_id != NO_LEADER and node.has_missed_restore(response.leader.epoch):
            # The record keeps the old voters from forming a quorum later, while the new leader is unreachable.
            note_leader_epoch(self._log.filesystem, self._log.directory, response.leader.epoch)
            self._reject_superseded()
        if not isinstance(request, FetchRequest) or not isinstance(response, FetchResponse):
            return
        if node.pending_restore is not None or request.epoch != node.epoch or request.log_end != node.log.end:
            return
        if 0 < response.leader.epoch < request.log_end.epoch:
            self._note_outdated(outcome.node_id)
        if response.error is not ErrorCode.NONE or response.leader.epoch != node.epoch:
            return
        if response.diverging is not None:
            self._check_truncation(response.diverging)
        elif response.snapshot is None:
            self._outdated_peers.clear()
            self._has_quorum_regressed = False
        elif self._has_quorum_regressed or response.snapshot.offset < node.committed_offset:
            self._stop_for_lost_metadata("the leader of the quorum offers a snapshot of another history")

    def check_snapshot(self, snapshot: Snapshot) -> None:
        """Call this before the leader's snapshot replaces the log."""
        if self._node.pending_restore is not None or self._node.log.end.epoch < RESTORED_EPOCH_MIN:
            return
        if 0 < self._own_generation() < generation_in(snapshot.values):
            _reject_missed_restore()

    def _note_outdated(self, peer: int) -> None:
        """A majority stored the epoch of each record, so no majority can have a lower one. The node keeps serving its partitions."""
        self._outdated_peers.add(peer)
        voters = self._node.voter_ids
        outdated = [voter for voter in voters if voter in self._outdated_peers]
        if 2 * len(outdated) > len(voters) and not self._has_quorum_regressed:
            self._has_quorum_regressed = True
            log.error(
                "the controllers have older metadata than this node; if they lost their disks, stop them and restore their volumes",
                extra={"controllers": ",".join(map(str, outdated)), "epoch": self._node.log.end.epoch},
            )

    def _check_truncation(self, diverging: OffsetAndEpoch) -> None:
        node = self._node
        end_offset = min(diverging.offset, node.log.end_of_epoch(diverging.epoch).offset)
        lacks_own_records = diverging.epoch == node.epoch
        if not (lacks_own_records or end_offset < node.committed_offset or self._has_committed_record_from(end_offset)):
            return
        if is_later_history(node.log.end.epoch, diverging.epoch):
            _reject_missed_restore()
        self._stop_for_lost_metadata(f"the leader of the quorum ends epoch {diverging.epoch} at {diverging.offset}")

    def _has_committed_record_from(self, offset: int) -> bool:
        """Whether a record of the log proves that an earlier one, at or after `offset`, was committed."""
        for batch in self._log.read(offset):
            # A controller, also Apache Kafka's, writes metadata only after the first record of its epoch has been committed.
            previous = self._node.log.end_of_epoch(batch.epoch - 1)
            if batch.values and previous.epoch < batch.epoch and previous.offset >= offset:
                return True
            # A broker's epoch is the offset of its registration, and the broker is unfenced only after it has applied that record.
            for record in decode_metadata_records(batch.values):
                if not isinstance(record, BrokerRegistrationChangeRecord):
                    continue
                if record.fenced == SWITCH_OFF and offset <= record.broker_epoch < batch.base_offset:
                    return True
        return False

    def _own_generation(self) -> int:
        generation = 0
        offset = 0
        loaded = snapshot_to_load(self._log)
        if loaded is not None:
            snapshot_id, snapshot = loaded
            generation = generation_in(snapshot.values)
            offset = snapshot_id.end_offset
        for batch in self._log.read(offset):
            generation = max(generation, generation_in(batch.values))
        return generation

    def _reject_superseded(self) -> NoReturn:
        raise StartRefused(
            "this node missed the restore of its cluster, or its rebuild: the quorum has a leader in a new history. This node's logs are "
            "unchanged. Replace its disks, or run `odradek storage restore` or `odradek cluster rebuild --snapshot` here too. "
            f"If the new history was a mistake, stop its nodes and delete {self._log.directory}/{SUPERSEDED_FILE}"
        )

    def _stop_for_lost_metadata(self, evidence: str) -> NoReturn:
        self._log.filesystem.replace(self._marker_path, f"{evidence}\n".encode(), sync=True)
        self._reject_lost_metadata(evidence)

    def _reject_lost_metadata(self, evidence: str) -> NoReturn:
        raise StartRefused(
            f"the controllers have lost metadata that this node has: {evidence}. A controller probably started with an empty or outdated "
            f"disk. This node's logs are unchanged. Stop that controller, restore its volume, and then delete {self._marker_path}"
        )


def _reject_missed_restore() -> NoReturn:
    raise StartRefused(
        "this node missed the restore of its cluster: it has the history of an earlier restore; "
        "empty its directories and run `odradek storage restore` with its backup, or replace its disks"
    )
