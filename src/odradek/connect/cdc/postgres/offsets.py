"""The streaming offsets of the PostgreSQL source. It does no I/O.

`lsn_proc` is the end of the last transaction that was delivered completely, and the `Position` is the last delivered event. In Debezium's
format the offset has no `lsn_commit`. Debezium then starts at `lsn_proc` and skips nothing, so it can take over without a gap.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from odradek.connect.cdc.postgres.pgoutput import Begin
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.plugin.connector import SourceOffset

# The position of the slot in an offset that precedes streaming.
SLOT_LSN: Final = "slot_lsn"


class Position(NamedTuple):
    """An event in the WAL: its transaction, the number of row changes up to it, and the number of truncations since the last of them."""

    commit_lsn: int = 0
    event: int = 0
    truncation: int = 0

    @classmethod
    def of(cls, offset: SourceOffset) -> Position:
        """Debezium's `lsn_commit` is the end of the previous transaction, so it precedes the events of the current one."""
        commit_lsn = offset.get("transaction_lsn") or offset.get("lsn_commit") or 0
        return cls(int(commit_lsn), int(offset.get("event") or 0), int(offset.get("truncation") or 0))


def is_from_debezium(offset: SourceOffset) -> bool:
    return "lsn" in offset and "event" not in offset


def resume_lsn(offset: SourceOffset) -> int:
    """The transactions that committed before this position were delivered; 0 if it is not known."""
    return int(offset.get("lsn_commit" if is_from_debezium(offset) else "lsn_proc") or offset.get(SLOT_LSN) or 0)


def lsn_text(lsn: int) -> str:
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def transaction_offset(settings: ChangesSettings, begin: Begin, delivered_lsn: int, marks: SourceOffset) -> dict[str, Any]:
    """The offset before the first event of a transaction. `marks` are the fields that every offset has."""
    return {
        "lsn": delivered_lsn, "lsn_proc": delivered_lsn, "txId": begin.transaction_id, "ts_usec": begin.time_us,
        "transaction_lsn" if settings.is_debezium else "lsn_commit": begin.commit_lsn, "event": 0, **marks,
    }  # fmt: skip
