"""Decides whether a server's WAL continues a stored offset. It does no I/O.

Each check covers a case that the others miss, however far the WAL has grown since:

- The system identifier and the timeline reveal another cluster, a point-in-time recovery, and a standby that was promoted too early.
- The slot is confirmed only up to stored offsets, so a slot that is ahead was recreated, or the offsets were rewound.
- Files that were copied back keep all of these. Their slot is behind, so the stream replays the WAL up to the offset and compares it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, final

from odradek.connect.cdc.common.gaps import HISTORY, Gap
from odradek.connect.cdc.postgres.offsets import Position, lsn_text, resume_lsn
from odradek.connect.cdc.postgres.pgoutput import Begin
from odradek.connect.plugin.connector import SourceOffset


class ServerHistory(NamedTuple):
    """`ends` has the position at which the server left each of its earlier timelines."""

    system_id: str
    timeline: int
    ends: Mapping[int, int]

    def name(self, timeline: int) -> str:
        """Two standbys can be promoted to the same timeline number, so the name includes where the timeline starts."""
        start_lsn = max((lsn for earlier, lsn in self.ends.items() if earlier < timeline), default=0)
        return f"{self.system_id}:{timeline}:{lsn_text(start_lsn)}"

    def check(self, offset: SourceOffset) -> None:
        """Raises Gap unless the WAL up to the offset is part of this history."""
        stored = str(offset.get(HISTORY, ""))
        if stored in ("", self.name(self.timeline)):
            return
        end_lsn = next((lsn for timeline, lsn in self.ends.items() if self.name(timeline) == stored), None)
        if end_lsn is None:
            raise Gap(
                f"the server was restored or replaced: the offset belongs to the system and timeline {stored}, "
                f"which is not in the history of {self.name(self.timeline)}"
            )
        if end_lsn < reached_lsn(offset):
            raise Gap(
                f"the server was promoted or restored at {lsn_text(end_lsn)}, but the connector has read up to "
                f"{lsn_text(reached_lsn(offset))}, so the topics may have changes that the database has lost"
            )


def timeline_ends(history_file: str) -> dict[int, int]:
    """Parse the result of TIMELINE_HISTORY."""
    ends = {}
    for fields in map(str.split, history_file.splitlines()):
        if fields and fields[0].isdigit():
            high, _, low = fields[1].partition("/")
            ends[int(fields[0])] = int(high, 16) << 32 | int(low, 16)
    return ends


def reached_lsn(offset: SourceOffset) -> int:
    """A position that the WAL must have reached."""
    return max(Position.of(offset).commit_lsn, resume_lsn(offset))


def check_slot_position(offset: SourceOffset, slot: str, confirmed_lsn: int) -> None:
    """Raises Gap if the slot starts after the offset. Debezium and earlier releases let an idle slot pass their offsets."""
    if HISTORY in offset and confirmed_lsn > resume_lsn(offset):
        raise Gap(
            f"the replication slot {slot} was recreated or advanced, or the offsets were rewound, so the changes from "
            f"{lsn_text(resume_lsn(offset))} to {lsn_text(confirmed_lsn)} are lost"
        )


@final
class Replay:
    """Compares the start of a stream with the offset: its last transaction must come again, and no other before its position.

    The stream starts at `start_lsn`. A slot that is up to date leaves nothing to compare.
    """

    def __init__(self, offset: SourceOffset, confirmed_lsn: int) -> None:
        self._resume_lsn, last_lsn = resume_lsn(offset), Position.of(offset).commit_lsn
        self.start_lsn = max(self._resume_lsn, confirmed_lsn)
        self._expected: Begin | None = None
        self.has_ended = False
        if HISTORY in offset and last_lsn:
            self.start_lsn = max(min(last_lsn, self._resume_lsn), confirmed_lsn)
            if offset.get("ts_usec") and last_lsn >= confirmed_lsn:
                self._expected = Begin(last_lsn, offset["ts_usec"], offset["txId"])

    def is_delivered(self, begin: Begin) -> bool:
        """Whether all records of the next transaction were delivered before. Raises Gap if the transaction is unexpected."""
        expected, self._expected = self._expected, None
        is_earlier = begin.commit_lsn < self._resume_lsn
        if begin != expected and (is_earlier or expected is not None):
            raise self._gap()
        self.has_ended = not is_earlier
        return is_earlier

    def is_complete(self, sent_lsn: int) -> bool:
        """Whether the stream has reached the offset. Raises Gap if it has passed the last transaction without sending it."""
        if self._expected is not None and sent_lsn > self._expected.commit_lsn:
            raise self._gap()
        self.has_ended |= self._expected is None and sent_lsn >= self._resume_lsn
        return self.has_ended

    def _gap(self) -> Gap:
        return Gap(f"the server was restored: its WAL from {lsn_text(self.start_lsn)} has other transactions than the connector has read")
