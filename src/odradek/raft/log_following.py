"""The follower side of replication: appends fetched records, truncates on divergence, and downloads snapshots.

A replica fetches only when its whole log is flushed, because the leader treats the fetch offset as an acknowledgment.
"""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords
from odradek.raft.batches import ReadBatch, read_batches
from odradek.raft.effects import AppendFetched, FlushLog, InstallSnapshot, TruncateLog, WriteSnapshotPart
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import FetchResponse, FetchSnapshotResponse
from odradek.raft.replica import Replica
from odradek.raft.roles.follower import Follower, SnapshotDownload


def on_fetched(replica: Replica, follower: Follower, response: FetchResponse, now_ms: int) -> None:
    """Handle a Fetch response from the leader.

    Raises:
        CorruptRecords: the response would truncate committed records or does not continue this log. Nothing was changed.
    """
    if response.error is ErrorCode.NOT_LEADER_OR_FOLLOWER:
        # The leader of this epoch has resigned, so the epoch has no leader.
        follower.is_orphaned = True
        replica.miss_leader(follower, now_ms)
    if response.error is not ErrorCode.NONE:
        replica.peers.pause(follower.leader_id, now_ms)
        return
    replica.peers.on_success(follower.leader_id)
    if response.diverging is not None:
        _truncate(replica, response.diverging)
    elif response.snapshot is not None:
        follower.download = SnapshotDownload(response.snapshot)
    else:
        _append(replica, response.records)
        replica.commit(min(response.high_watermark, replica.log.end_offset))
        follower.has_committed_end = 0 <= response.high_watermark <= replica.log.end_offset
    follower.has_fetched = True
    follower.fetch_deadline_ms = now_ms + replica.timeouts.fetch_timeout_ms
    follower.on_heard()


def on_snapshot_fetched(replica: Replica, follower: Follower, response: FetchSnapshotResponse, now_ms: int) -> None:
    """Handle the next chunk of a snapshot. An error or an unexpected chunk restarts the download."""
    download = follower.download
    if download is None or download.is_whole:
        return
    is_next_part = response.snapshot == download.snapshot and response.position == download.position and response.data
    if response.error is not ErrorCode.NONE or not is_next_part:
        # The leader may have replaced the snapshot. The next Fetch response names the newer one.
        follower.download = None
        replica.peers.pause(follower.leader_id, now_ms)
        return
    follower.fetch_deadline_ms = now_ms + replica.timeouts.fetch_timeout_ms
    follower.on_heard()
    replica.do(WriteSnapshotPart(download.snapshot, download.position, response.data))
    position = download.position + len(response.data)
    is_whole = position >= response.size
    follower.download = SnapshotDownload(download.snapshot, position, is_whole)
    if is_whole:
        replica.is_installing = True
        replica.do(InstallSnapshot(download.snapshot))


def _truncate(replica: Replica, diverging: OffsetAndEpoch) -> None:
    end_offset = min(diverging.offset, replica.log.end_of_epoch(diverging.epoch).offset)
    if end_offset < replica.committed_offset:
        raise CorruptRecords(
            f"the leader of the quorum ends epoch {diverging.epoch} at {diverging.offset}, "
            f"but everything below {replica.committed_offset} is committed"
        )
    replica.log.truncate(end_offset)
    replica.history.truncate(end_offset)
    replica.flushed_offset = min(replica.flushed_offset, end_offset)
    replica.do(TruncateLog(end_offset))


def _append(replica: Replica, data: bytes) -> None:
    base_offset = next_offset = replica.log.end_offset
    epoch = replica.log.end.epoch
    batches: list[ReadBatch] = []
    size = 0
    for batch in read_batches(data):
        if batch.base_offset != next_offset or not epoch <= batch.epoch <= replica.epoch:
            raise CorruptRecords(
                f"the leader of the quorum sent a batch at {batch.base_offset} of epoch {batch.epoch} "
                f"to a log that ends at {next_offset} in epoch {epoch}"
            )
        next_offset, epoch = batch.next_offset, batch.epoch
        size += batch.size
        batches.append(batch)
    if not batches:
        return
    for batch in batches:
        replica.log.append(batch.epoch, batch.next_offset - batch.base_offset)
        for index, record in enumerate(batch.control_records):
            replica.history.replay(record, batch.base_offset + index)
    # A fetch response may end with a partial batch.
    replica.do(AppendFetched(base_offset, data[:size]), FlushLog(replica.log.end_offset))
