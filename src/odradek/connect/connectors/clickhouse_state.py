"""The state that makes the ClickHouse sink exactly-once: for each table and partition, the offsets of the last insert.

The range is stored before the insert, and marked as done after it. After a crash, records up to a finished range are skipped. An
unfinished range is inserted again with the same rows and deduplication token, which ClickHouse drops if the first insert succeeded.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple, final

from odradek.connect.connectors.http_server import Response
from odradek.connect.plugin.errors import ConnectError, RetriableError

# Sends a statement with its query parameters and its body.
Execute = Callable[[str, Mapping[str, str], bytes], Awaitable[Response]]

_COLUMNS: Final = "(key String, minOffset Int64, maxOffset Int64, state String, maxTimestamp Int64)"
_WITHOUT_KEEPER: Final = ("KeeperMap is disabled", "Unknown table engine")
_STARTED: Final = "BEFORE_PROCESSING"
_DONE: Final = "AFTER_PROCESSING"


class Insert(NamedTuple):
    """`newest_ms` is the highest record timestamp so far. It distinguishes a replayed record from a record of a recreated topic."""

    first: int = -1
    last: int = -1
    is_done: bool = True
    newest_ms: int = -1


@final
class InsertStates:
    """The state table. Its methods raise ConnectError, or RetriableError while the server is unavailable."""

    def __init__(self, execute: Execute, table: str, keeper_path: str, cluster: str) -> None:
        """`table` and `cluster` are quoted identifiers; `cluster` may be empty."""
        self._execute, self._table, self._keeper_path, self._cluster = execute, table, keeper_path, cluster
        self._known: dict[str, Insert] = {}
        self._has_table = False
        # A state table that the Java connector created has no column for timestamps. `last` finds that out.
        self.has_timestamps = True

    def forget(self) -> None:
        """Clear the cache, because another task may have written the partitions in the meantime."""
        self._known.clear()

    async def last(self, key: str) -> Insert:
        """The last insert that was started."""
        if key not in self._known:
            await self._create_table()
            query = f"SELECT * FROM {self._table} WHERE key = {literal(key)} FORMAT JSONEachRow"
            content = self._checked(await self._execute(query, {"final": "1"}, b"")).content
            row = json.loads(content) if content.strip() else None
            self._known[key] = (
                Insert()
                if row is None
                else Insert(int(row["minOffset"]), int(row["maxOffset"]), row["state"] == _DONE, int(row.get("maxTimestamp", -1)))
            )
        return self._known[key]

    async def store(self, key: str, insert: Insert) -> None:
        """Replace the last insert, unless another task has done so since it was read. A retry then skips that task's rows."""
        expected = await self.last(key)
        # If the request fails, the stored state is unknown.
        del self._known[key]
        state = _DONE if insert.is_done else _STARTED
        row = {"key": literal(key), "minOffset": insert.first, "maxOffset": insert.last, "state": f"'{state}'"}
        row |= {"maxTimestamp": insert.newest_ms} if self.has_timestamps else {}
        others = f"SELECT countIf((minOffset, maxOffset) != {expected[:2]}) FROM {self._table} WHERE key = {literal(key)}"
        query = f"INSERT INTO {self._table} ({', '.join(row)}) SELECT {', '.join(map(str, row.values()))} WHERE ({others}) = 0"
        self._checked(await self._execute(query, {"insert_deduplicate": "0", "async_insert": "0", "final": "1"}, b""))
        if (await self.last(key))[:2] != insert[:2]:
            raise RetriableError(f"another task has inserted rows of {key}")

    async def _create_table(self) -> None:
        if self._has_table:
            return
        create = f"CREATE TABLE IF NOT EXISTS {self._table}{f' ON CLUSTER {self._cluster}' if self._cluster else ''} {_COLUMNS} ENGINE = "
        path = self._keeper_path.replace("\\", "\\\\").replace("'", "\\'")
        try:
            self._checked(await self._execute(f"{create}KeeperMap('{path}') PRIMARY KEY key", {}, b""))
        except (ConnectError, RetriableError) as error:
            if self._cluster or not any(text in str(error) for text in _WITHOUT_KEEPER):
                raise
            self._checked(await self._execute(f"{create}ReplacingMergeTree ORDER BY key", {}, b""))
        self.has_timestamps = b"maxTimestamp" in self._checked(await self._execute(f"DESCRIBE TABLE {self._table}", {}, b"")).content
        self._has_table = True

    def _checked(self, response: Response) -> Response:
        if response.status >= 300:
            raise ConnectError(f"exactlyOnce=true cannot use its state table {self._table}: HTTP status {response.status} {response.shown}")
        return response


def literal(text: str) -> str:
    return f"unhex('{text.encode().hex()}')"
