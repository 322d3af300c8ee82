"""Positions in a database's log, as an application and a source write them. This module is pure.

A position has one number for each sequence of commits. PostgreSQL has one sequence, MySQL one for each server that has written, and
MariaDB one for each such server in each replication domain.

A server that takes over without the last commits uses their numbers again. So a position also identifies its server, by the server id
in a GTID, or by PostgreSQL's timeline. The timeline is an entry with the number 0, which only a position on that timeline includes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final, TypeAlias

Position: TypeAlias = Mapping[str, int]

POSITION_CHARACTERS_MAX: Final = 4_096
_WAL: Final = "wal"
_LSN: Final = re.compile(r"(?:([0-9a-f]{1,8}):)?([0-9a-f]{1,8})/([0-9a-f]{1,8})")
_POSTGRES_END_ID: Final = re.compile(r"[0-9]+:([0-9]+)")
_MARIADB_GTID: Final = re.compile(r"([0-9]{1,10})-([0-9]{1,10})-([0-9]{1,20})")
_MYSQL_SERVER: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MYSQL_INTERVAL: Final = re.compile(r"(?:[0-9]{1,20}-)?([0-9]{1,20})")
_MYSQL_TAG: Final = re.compile(r"[a-z_][a-z0-9_]{0,31}")
_POSITIONS_CACHED: Final = 256


@lru_cache(_POSITIONS_CACHED)
def parse_position(text: str) -> Position | None:
    """Parse an LSN with an optional timeline, a list of MariaDB's GTIDs, or MySQL's GTID set. Return None for any other text."""
    if len(text) > POSITION_CHARACTERS_MAX:
        return None
    text = text.strip().lower()
    if lsn := _LSN.fullmatch(text):
        return on_timeline({_WAL: int(lsn[2], 16) << 32 | int(lsn[3], 16)}, int(lsn[1] or "0", 16))
    position: Position = {}
    for part in text.split(","):
        gtids = _gtids(part.strip())
        if not gtids:
            return None
        position = later_of(position, gtids)
    return position


def _gtids(text: str) -> Position | None:
    if gtid := _MARIADB_GTID.fullmatch(text):
        return {f"domain {int(gtid[1])} server {int(gtid[2])}": int(gtid[3])}
    server, *parts = text.split(":")
    if not _MYSQL_SERVER.fullmatch(server):
        return None
    position: dict[str, int] = {}
    sequence = server
    for part in parts:
        if interval := _MYSQL_INTERVAL.fullmatch(part):
            position[sequence] = max(int(interval[1]), position.get(sequence, 0))
        elif _MYSQL_TAG.fullmatch(part):
            sequence = f"{server}:{part}"
        else:
            return None
    return position


def on_timeline(position: Position, timeline: int) -> Position:
    """The timeline 0 is unknown."""
    return {**position, f"timeline {timeline}": 0} if timeline else position


def identifies_server(position: Position) -> bool:
    """False for an LSN without a timeline. A follower cannot tell whether it has reached that, or only the same LSN of a former primary."""
    return position.keys() != {_WAL}


def position_of_commit(end_id: str) -> Position:
    """The position after the transaction whose END record has this id. It is empty for a MySQL server without GTIDs."""
    if found := _POSTGRES_END_ID.fullmatch(end_id):
        return {_WAL: int(found[1])}
    return _gtids(end_id.lower()) or {}


def later_of(first: Position, second: Position) -> Position:
    return {sequence: max(first.get(sequence, 0), second.get(sequence, 0)) for sequence in {*first, *second}}


def includes(reached: Position, wanted: Position) -> bool:
    return all(reached.get(sequence, -1) >= number for sequence, number in wanted.items())
