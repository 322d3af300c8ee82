"""Debezium's transaction metadata: a BEGIN and an END record, and the order of each event in its transaction. It does no I/O."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, final

from odradek.base.java_hashes import in_hash_map_order
from odradek.connect.cdc.common.envelope import topic_name
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data.database_table import Table
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT64, STRING, array_of, struct_of

_COLLECTION: Final = struct_of({"data_collection": STRING, "event_count": INT64}, name="event.collection", version=1, is_optional=True)
_KEY: Final = struct_of({"id": STRING}, name="io.debezium.connector.common.TransactionMetadataKey", version=1)
_VALUE: Final = struct_of(
    {
        "status": STRING, "id": STRING, "event_count": INT64.as_optional(), "data_collections": array_of(_COLLECTION, is_optional=True),
        "ts_ms": INT64,
    },
    name="io.debezium.connector.common.TransactionMetadataValue", version=1,
)  # fmt: skip

# An application's transactions change the same few sets of tables.
_in_java_order: Final = lru_cache(maxsize=256)(in_hash_map_order)
_topic_name: Final = lru_cache(maxsize=256)(topic_name)


def transaction_topic(settings: CdcSettings) -> str:
    return _topic_name(f"{settings.topic_prefix}{settings.topic_delimiter}{settings.topic_transaction}")


@final
class Transaction:
    """It must also be given the events that were delivered before a restart."""

    def __init__(self, settings: CdcSettings, transaction_id: str, time_ms: int) -> None:
        self.id, self._time_ms = transaction_id, time_ms
        self._topic = transaction_topic(settings)
        self._counts: dict[str, int] = {}
        self.event_count = 0

    def add(self, table: Table, records: list[ConnectRecord], event_id: str) -> list[ConnectRecord]:
        """Number the events, and return them after the BEGIN record if they are the first."""
        begin = [self.begin()] if records and not self.event_count else []
        name = f"{table.schema}.{table.name}"
        for record in records:
            if record.value is not None:
                self.number(name, record, event_id)
        return begin + records

    def begin(self) -> ConnectRecord:
        return self._boundary("BEGIN", self.id)

    def number(self, table_name: str, event: ConnectRecord, event_id: str) -> None:
        """The first event must follow the record of `begin`."""
        self.event_count += 1
        self._counts[table_name] = order = self._counts.get(table_name, 0) + 1
        event.value["transaction"] = {"id": event_id, "total_order": self.event_count, "data_collection_order": order}

    def end(self, event_id: str) -> list[ConnectRecord]:
        """The END record, after the BEGIN record if the transaction has no events."""
        tables = [{"data_collection": name, "event_count": self._counts[name]} for name in _in_java_order(tuple(self._counts))]
        begin = [] if tables else [self.begin()]
        return [*begin, self._boundary("END", event_id, self.event_count, tables)]

    def _boundary(self, status: str, event_id: str, count: int | None = None, tables: list[Any] | None = None) -> ConnectRecord:
        value = {"status": status, "id": event_id, "event_count": count, "data_collections": tables, "ts_ms": self._time_ms}
        # Only one partition preserves the order of the commits.
        return ConnectRecord(self._topic, value, {"id": event_id}, partition=0, key_schema=_KEY, value_schema=_VALUE)
