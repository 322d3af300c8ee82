"""Checks that a server's binlog continues a stored position. Every call blocks."""

from __future__ import annotations

from contextlib import closing
from typing import Any, Final, final

from pymysqlreplication import BinLogStreamReader
from pymysqlreplication.event import FormatDescriptionEvent

from odradek.connect.cdc.common.gaps import Gap
from odradek.connect.cdc.mysql.position import Origin, Position, file_number, with_mysql_gtid
from odradek.connect.cdc.mysql.server import FIRST_EVENT_POS, Server
from odradek.connect.cdc.mysql.settings import MySqlSettings

_EVENTS_PER_QUERY: Final = 10_000


@final
class BinlogHistory:
    """The binlog of the server that the connector's address reaches now."""

    def __init__(self, settings: MySqlSettings, server: Server) -> None:
        self._settings, self._server = settings, server
        self._variables = server.variables()
        self.server_name = self._variables.get("server_uuid") or self._variables["server_id"]

    def stamped(self, position: Position, *, is_exact: bool) -> Position:
        """A position of this server with its origin. `is_exact` is false if only its GTIDs are reliable."""
        origin = Origin(self.server_name, self._created_s(position.file), position.pos if is_exact else 0, position.file)
        return position._replace(origin=str(origin))

    def resumption(self, position: Position) -> tuple[Position, bool]:
        """The position on this server, and whether to request it by its GTIDs. Raises Gap."""
        origin = Origin.parse(position.origin) if position.origin else None
        has_gtids = bool(position.gtids) and self._variables.get("gtid_mode", "ON") == "ON"
        if has_gtids and not self._server.is_mariadb:  # MariaDB checks this itself
            self._check_executed(position.gtids)
        if origin is None:
            return position, bool(position.gtids)
        if origin.server != self.server_name:
            if not has_gtids:
                raise Gap(
                    f"the offset {position.file}:{position.pos} belongs to the server {origin.server}, and without GTIDs it is not valid "
                    f"on the server {self.server_name}"
                )
            return position._replace(origin=""), True
        sizes = {row[0]: row[1] for row in self._server.query("SHOW BINARY LOGS")}
        is_purged = file_number(origin.file) < min(map(file_number, sizes))
        if not is_purged and (sizes.get(origin.file, -1) < origin.pos or self._created_s(origin.file) != origin.created_s):
            raise Gap(f"the server was restored or its binlog was reset: {origin.file} is not the file that the connector has read")
        # While GTIDs are being enabled, a request by GTIDs would skip the transactions that have none.
        return position, has_gtids and (self._server.is_mariadb or not origin.pos or position.file not in sizes)

    def _check_executed(self, gtids: str) -> None:
        if missing := self._server.query("SELECT GTID_SUBTRACT(%s, @@GLOBAL.gtid_executed)", (gtids,))[0][0]:
            cause = f"the server lacks the transactions {''.join(missing.split())}, which the connector has read"
            if self._variables["read_only"] == "ON":
                raise ConnectionError(f"{cause}; waiting for the replica to catch up")
            raise Gap(f"{cause}, so it was restored or promoted too early", is_overridable=False)

    def _created_s(self, file: str) -> int:
        def connect(**options: Any) -> Any:
            return self._server.replication_connection(options)

        reader = BinLogStreamReader(
            {}, self._settings.database_server_id, resume_stream=True, log_file=file, log_pos=FIRST_EVENT_POS,
            only_events=[FormatDescriptionEvent], pymysql_wrapper=connect, enable_logging=False,
        )  # fmt: skip
        with closing(reader):
            if (event := reader.fetchone()) is None:
                raise ConnectionError("the server ended the binlog stream")
            return int(event.timestamp)

    def gtids_before(self, file: str, pos: int) -> str:
        """MySQL's GTID set at a position. It lists the file's events up to there."""
        gtids, reached = "", FIRST_EVENT_POS
        while reached < pos:
            events = self._server.query("SHOW BINLOG EVENTS IN %s FROM %s LIMIT %s", (file, reached, _EVENTS_PER_QUERY), use_unicode=False)
            for _, start, kind, _, _, text in events:
                if kind == b"Previous_gtids":
                    gtids = "".join(text.decode().split())
                elif kind == b"Gtid" and start < pos:
                    gtids = with_mysql_gtid(gtids, text.decode().split("'")[1])
            if not events or events[-1][4] <= reached:
                raise ConnectionError(f"cannot list the events of {file} after position {reached}")
            reached = events[-1][4]
        return gtids
