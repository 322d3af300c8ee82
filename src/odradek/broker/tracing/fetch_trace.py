"""Follows one Fetch request to its response.

A request in a fetch session need not name its topics, so only the response shows whether it concerns a traced topic. The response is
therefore decoded after it has been sent, without its records.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from time import perf_counter_ns
from typing import Any, Final, final

from odradek.base.clock import Clock
from odradek.base.errors import CorruptRecords
from odradek.broker.fetch.cold_reads import Warming
from odradek.broker.fetch.parked import ParkedFetch
from odradek.broker.fetch.request import read_fetch
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.tracing.session import Budget, Session
from odradek.broker.tracing.timeline import PARTITIONS_SHOWN, Arrival, Timeline, error_name, location
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import FileRange, HeldResponse
from odradek.protocol.field_versions import FETCH_FLEXIBLE_SINCE, FETCH_TOPIC_ID_SINCE
from odradek.protocol.headers import decode_request_header
from odradek.protocol.messages.fetch import FetchResponse
from odradek.protocol.tracing import FETCH, REPLICA_FETCH

Pieces = Sequence[bytes | FileRange]
# A response with more bytes than this, excluding records, takes too long to decode on the event loop. It has about 1,500 partitions.
DECODED_BYTES_MAX: Final = 64 << 10
OFFSET_SIZE: Final = 8
# What `_without_records` leaves of a file range. Small, recent records are part of the response's bytes instead.
PLACEHOLDER: Final = b"\0"


@final
class FetchTrace:
    """A fetch that may become a sample."""

    __slots__ = ("_arrival", "_frame", "_handled_ns", "_held", "_pieces", "_principal", "_ready_ns", "_wait")

    def __init__(self, frame: bytes, arrival: Arrival, handled_ns: int) -> None:
        self._frame = frame
        self._arrival = arrival
        self._handled_ns = self._ready_ns = handled_ns
        self._held: HeldResponse | None = None
        self._pieces: Pieces = ()
        self._principal = ""
        self._wait = ""

    def follow(self, connection: FrameConnection, queued_before: int, on_sent: Callable[[FetchTrace, int], None]) -> None:
        """Observe the response, which starts at position `queued_before` of the connection's queue."""
        self._principal = connection.identity.principal
        queued = connection.outgoing[queued_before:]
        if queued and isinstance(queued[0], HeldResponse):
            waiting = connection.waiting_request
            self._wait = "long poll" if isinstance(waiting, ParkedFetch) else "disk read" if isinstance(waiting, Warming) else "remote read"
            self._held = queued[0]
            queued[0].before_leaving(self._on_ready)
        else:
            self._pieces = _copied([piece for piece in queued if isinstance(piece, bytes | FileRange)])
        connection.when_sent(lambda: on_sent(self, perf_counter_ns()))

    def _on_ready(self, pieces: Pieces) -> Pieces:
        self._ready_ns = perf_counter_ns()
        self._pieces = _copied(pieces)
        return pieces

    def report(self, sessions: Sequence[Session], sent_ns: int, decodings: Budget, partitions: PartitionRegistry, clock: Clock) -> None:
        """Add a sample to each session whose topic got records, an error or a diverging epoch in the response."""
        pieces, self._pieces = self._pieces, ()
        if self._held is not None and len(self._held.pieces or ()) != len(pieces):
            # A quota replaced the response with an empty one.
            return
        fields = b"".join(piece for piece in pieces if isinstance(piece, bytes))
        sessions = [one for one in sessions if one.topic_id in fields or one.topic.encode() in fields]
        if not sessions or len(fields) > DECODED_BYTES_MAX:
            return
        header, position = decode_request_header(self._frame, 0)
        version = header.api_version
        request = read_fetch(self._frame, position, len(self._frame), version)
        kind = REPLICA_FETCH if request.replica_id >= 0 else FETCH
        sessions = [one for one in sessions if one.budgets[kind].has_token(sent_ns)]
        if not sessions or not decodings.take(sent_ns):
            return
        response = _without_records(pieces, version)
        for session in sessions:
            rows = _rows(response, version, pieces, session, partitions)
            if not rows:
                continue
            session.budgets[kind].take(sent_ns)
            shown = rows[:PARTITIONS_SHOWN]
            found = "; ".join(map(_described, shown))
            timeline = Timeline(self._arrival)
            timeline.step("index lookup", self._handled_ns, "not ready to send" if self._wait else found)
            if self._wait:
                limits = f"min {request.bytes_min:,} B, max {request.wait_max_ms:,} ms; then " if self._wait == "long poll" else ""
                timeline.step(self._wait, self._ready_ns, limits + found)
            size = sum(len(piece) if isinstance(piece, bytes) else piece.size for piece in pieces)
            timeline.step("send", sent_ns, f"{size:,} bytes")
            sample = timeline.sample(
                kind,
                clock.now_ms(),
                header.client_id,
                self._principal,
                replica_id=request.replica_id if request.replica_id >= 0 else None,
                error=next((row["error"] for row in rows if row["error"]), None),
                bytes_sent=size,
                partitions_count=len(rows),
                partitions=shown,
            )
            session.add(sample)


def _copied(pieces: Pieces) -> Pieces:
    """The transport consumes a file range while it sends it."""
    return [piece if isinstance(piece, bytes) else FileRange(piece.file, piece.position, piece.size) for piece in pieces]


def _without_records(pieces: Pieces, version: int) -> FetchResponse:
    """Decode the response with one placeholder byte for each file range. The length of a range ends the piece before it."""
    is_flexible = version >= FETCH_FLEXIBLE_SINCE
    out = bytearray()
    for piece in pieces:
        if isinstance(piece, bytes):
            out += piece
        elif is_flexible:
            out[-(((piece.size + 1).bit_length() + 6) // 7) :] = b"\x02\x00"
        else:
            out[-4:] = b"\x00\x00\x00\x01\x00"
    return FetchResponse.decode(bytes(out), 9 if is_flexible else 8, version)[0]


def _rows(response: FetchResponse, version: int, pieces: Pieces, session: Session, partitions: PartitionRegistry) -> list[dict[str, Any]]:
    ranges = (piece for piece in pieces if isinstance(piece, FileRange))
    rows: list[dict[str, Any]] = []
    for topic in response.responses:
        is_traced = topic.topic_id == session.topic_id if version >= FETCH_TOPIC_ID_SINCE else topic.topic == session.topic
        for one in topic.partitions:
            records = next(ranges) if one.records == PLACEHOLDER else one.records or None
            diverges_at = one.diverging_epoch.end_offset if one.diverging_epoch.epoch >= 0 else None
            if not is_traced or (records is None and not one.error_code and diverges_at is None):
                continue
            row: dict[str, Any] = {"partition": one.partition_index, "offset": None, "bytes": 0, "segment": None, "position": None}
            if records is not None:
                row["bytes"] = records.size if isinstance(records, FileRange) else len(records)
                if len(rows) < PARTITIONS_SHOWN:
                    row.update(_located(records, session.topic, one.partition_index, partitions))
            rows.append({**row, "high_watermark": one.high_watermark, "diverges_at": diverges_at, "error": error_name(one.error_code)})
    return rows


def _located(records: FileRange | bytes | memoryview, topic: str, index: int, partitions: PartitionRegistry) -> dict[str, int]:
    """Read the base offset of the first batch. Its page is in memory, because it has just been sent."""
    try:
        offset = int.from_bytes(
            records.file.pread(OFFSET_SIZE, records.position) if isinstance(records, FileRange) else records[:OFFSET_SIZE]
        )
    except OSError:
        return {}
    partition = partitions.get(topic, index)
    # The log may have been truncated and rewritten while a slow client received the response. The bytes can then be part of a record.
    if partition is None or not 0 <= offset < partition.log.log_end_offset:
        return {}
    segment = partition.log.segments.floor(offset)
    position = None
    if segment is not None:
        with suppress(OSError, CorruptRecords):
            position = records.position if isinstance(records, FileRange) else segment.position_of(offset)
    if segment is None or position is None:
        return {"offset": offset}
    return {"offset": offset, "segment": segment.base_offset, "position": position}


def _described(row: dict[str, Any]) -> str:
    start = f"partition {row['partition']}"
    if row["error"]:
        return f"{start}: {row['error']}"
    if row["diverges_at"] is not None:
        return f"{start}: the logs diverge, truncate to offset {row['diverges_at']}"
    if row["offset"] is None:
        return start
    return f"{start}, offset {row['offset']}, " + (
        "not in a local segment" if row["segment"] is None else location(row["segment"], row["position"])
    )
