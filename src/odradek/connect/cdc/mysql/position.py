"""A position in the binlog, as a file offset and as a GTID set. It does no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.connect.cdc.common.gaps import HISTORY


class Origin(NamedTuple):
    """The binlog file that a position was read from. A restored server reuses file names and GTIDs, but not creation times.

    `pos` is how far the file was read; 0 if only the GTIDs are exact.
    """

    server: str
    created_s: int
    pos: int
    file: str

    @classmethod
    def parse(cls, text: str) -> Origin:
        server, created_s, pos, file = text.split(":", 3)
        return cls(server, int(created_s), int(pos), file)

    def __str__(self) -> str:
        return f"{self.server}:{self.created_s}:{self.pos}:{self.file}"


class Position(NamedTuple):
    """The start of a transaction. `gtids` are the transactions before it; if there are any, they also identify it on another server."""

    file: str
    pos: int
    gtids: str = ""
    # The text of an `Origin`, if it is known.
    origin: str = ""

    @classmethod
    def of(cls, offset: Mapping[str, Any]) -> Position:
        """The position in one of our offsets, or in one of Debezium's."""
        return cls(str(offset["file"]), int(offset["pos"]), str(offset.get("gtids") or ""), str(offset.get(HISTORY) or ""))

    def as_offset(self) -> dict[str, Any]:
        """The fields of a source offset."""
        offset: dict[str, Any] = {"file": self.file, "pos": self.pos}
        if self.gtids:
            offset["gtids"] = self.gtids
        if self.origin:
            offset[HISTORY] = self.origin
        return offset


def file_number(file: str) -> int:
    return int(file.rpartition(".")[2])


def with_mariadb_gtid(gtids: str, gtid: str) -> str:
    """MariaDB's position lists the last `DOMAIN-SERVER-SEQUENCE` of each domain."""
    by_domain = {one.partition("-")[0]: one for one in (*gtids.split(","), gtid) if one}
    return ",".join(by_domain.values())


def with_mysql_gtid(gtids: str, gtid: str) -> str:
    """MySQL's set lists the ranges of each server, as in `UUID:1-5:7,UUID:1-2`."""
    by_server = {server: ranges for server, *ranges in (one.strip().split(":") for one in gtids.split(",") if one.strip())}
    server, _, number = gtid.partition(":")
    merged: list[list[int]] = []
    for first, last in sorted((int(one.partition("-")[0]), int(one.rpartition("-")[2])) for one in (*by_server.get(server, ()), number)):
        if merged and first <= merged[-1][1] + 1:
            merged[-1][1] = max(merged[-1][1], last)
        else:
            merged.append([first, last])
    by_server[server] = [f"{first}-{last}" for first, last in merged]
    return ",".join(":".join((server, *ranges)) for server, ranges in by_server.items())
