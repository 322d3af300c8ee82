"""Gives mysql-replication the events that it cannot decode in a form that it can.

The library accepts no events from its caller, so this replaces the connection's method that it reads with.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, final

from odradek.connect.cdc.mysql.server import pymysql
from odradek.connect.cdc.mysql.vectors import TABLE_MAP, without_vectors

_OK: Final = b"\0"
# In a packet, the event's type follows that byte and a timestamp.
_TYPE: Final = slice(5, 6)


@final
class EventFeed:
    """Create it once the connection returns only events. `inserted` has those that precede the server's next one."""

    def __init__(self, connection: Any) -> None:
        self.inserted: Iterator[bytes] = iter(())
        self._read, self._encoding = connection._read_packet, connection.encoding
        connection._read_packet = self._next_packet

    def _next_packet(self) -> Any:
        event = next(self.inserted, None)
        packet = self._read() if event is None else self._packet(event)
        data = packet.get_all_data()
        if data[_TYPE] == bytes([TABLE_MAP]) and data.startswith(_OK):
            return self._packet(without_vectors(data[1:]))
        return packet

    def _packet(self, event: bytes) -> Any:
        return pymysql.protocol.MysqlPacket(_OK + event, self._encoding)
