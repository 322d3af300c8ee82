"""Posts the changes of a copy to an HTTP server, as JSON arrays of events. The server applies them in order, and may get some twice.

    [{"op": "upsert", "table": "orders", "key": {"id": 7}, "row": {"id": 7, "total": 19.99}},
     {"op": "delete", "table": "orders", "key": {"id": 8}},
     {"op": "truncate", "table": "orders"}]

Nothing can be read back. Whenever the server may have rows that the sink does not know, it gets a `truncate`, and then all rows.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, final

import msgspec

from odradek.changes.row_text import encode_json
from odradek.changes.rows import RowBatch, Table, TableChange, TableName
from odradek.connect.connectors.http_server import Response, ServerUnreachable
from odradek.connect.connectors.http_sink import Framing, HttpSinkSettings, HttpWriter
from odradek.connect.connectors.targets.documents import documents_of
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle
from odradek.connect.plugin.row_target import CannotAlter, Rejection, RowTarget, StoredCopy

# The default limit of nginx. A larger row is sent alone.
REQUEST_BYTES_MAX: Final = 1 << 20
_TOO_LARGE: Final = 413
# A server may reject the empty array of a check with these, although it accepts events.
_INVALID_CONTENT: Final = (400, 422)


class _Event(msgspec.Struct, omit_defaults=True, gc=False):
    op: str
    table: str
    key: dict[str, Any] | None = None
    row: dict[str, Any] | None = None


@final
class WebhookTarget(RowTarget):
    is_readable = False

    def __init__(self, settings: HttpSinkSettings) -> None:
        self._settings = settings

    async def open(self) -> None:
        self._writer = HttpWriter(self._settings, Framing(b"[", b",", b"]", self._settings.batch_max_size, REQUEST_BYTES_MAX))

    async def close(self) -> None:
        if hasattr(self, "_writer"):
            await self._writer.close()

    def location(self, name: TableName) -> str:
        return str(name)

    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        """Posts an array without events."""
        try:
            response = await self._post([])
            if response.status not in _INVALID_CONTENT:
                self._require_success(response)
        except (ConnectError, RetriableError) as error:
            return [Obstacle(str(error).rstrip("."), "Check the URL and its credentials, and that the Connect worker can reach the host")]
        return []

    async def inspect(self, name: TableName) -> StoredCopy | None:
        return None

    async def create(self, table: Table, state: str) -> None:
        self._require_success(await self._post([encode_json(_Event("truncate", self.location(table.name)))]))

    async def take_over(self, table: Table, state: str) -> None:
        await self.create(table, state)

    async def alter(self, change: TableChange, state: str) -> None:
        """Only a change that leaves the server's rows right. An added column is absent from them, which means NULL."""
        keeps_values = all(old.type == new.type or old.type.kind == new.type.kind == "int" for old, new in change.retyped)
        if change.renamed or change.dropped or not keeps_values or change.old.name != change.new.name:
            raise CannotAlter("the rows have to be sent again")

    async def rebuild(self, change: TableChange, state: str) -> None:
        if change.old.name != change.new.name:
            await self.create(change.old, state)
        await self.create(change.new, state)

    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        table, name, keys = batch.table, self.location(batch.table.name), [*batch.upserted_keys, *batch.deletes]
        key_documents, rows = documents_of(table.key_columns, keys), documents_of(table.columns, batch.upserts)
        events = [_Event("upsert", name, key, row) for key, row in zip(key_documents, rows, strict=False)]
        events += [_Event("delete", name, key) for key in key_documents[len(rows) :]]
        parts, rejections = list(map(encode_json, events)), []
        with _retried():
            async for (position, *_), response in self._writer.write(parts):
                if response.status != _TOO_LARGE:
                    self._require_success(response)
                size = len(parts[position])
                problem = f"The webhook rejected a row of {size:,} bytes. Raise its limit, or copy a view without the large columns"
                rejections.append(Rejection(keys[position], problem))
        return rejections

    async def commit(self, states: Mapping[TableName, str]) -> None:
        """`write` has waited for each response."""

    async def _post(self, events: Sequence[bytes]) -> Response:
        with _retried():
            return await self._writer.post(events)

    def _require_success(self, response: Response) -> None:
        if response.status >= 300:
            # The URL's path can be a secret.
            raise ConnectError(f"the webhook must answer with a status from 200 to 299, but sent {response.status} {response.shown}")


@contextmanager
def _retried() -> Iterator[None]:
    try:
        yield
    except ServerUnreachable as error:
        raise RetriableError(f"the webhook cannot be used now: {error}") from error
