"""The layouts in which ksqlDB streams a query's result."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from typing import Any, Final, final

from odradek.sql.engines.duck.worker import packed
from odradek.sql.json_values import encode, row_to_json
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.generated_schemas import generated_schema
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.types.schema import Schema
from odradek.sql.language.types.sql_types import Field, Row, StructType
from odradek.sql.results import ARROW_BATCHES, POSITION_HEADER, Rows, Tombstone
from odradek.sql.serving.rest.exchange import DELIMITED, KSQL_JSON, PROTOBUF, Exchange
from odradek.sql.serving.rest.http_errors import error_json
from odradek.sql.serving.rest.progress import Progress

# The response starts after this time at the latest, because a client needs the query id in order to cancel.
_LOOK_AHEAD_S: Final = 2.0
_WARNING_HEADERS_MAX: Final = 5
_WARNING_LENGTH_MAX: Final = 600
_DELETIONS: Final = "This format omits the rows that are deleted from a table. Use /query, or follow a materialized view."


def row_object(values: Row) -> dict[str, Any]:
    return {"row": {"columns": tuple(values), "tombstone": True} if type(values) is Tombstone else {"columns": values}}


class RowStream:
    """`application/vnd.ksql.v1+json` is the array of /query. The other two have one array per row, and omit deletions."""

    def __init__(self, rows: Rows, media_type: str) -> None:
        # More fields of the header element.
        self.extras: dict[str, str] = {}
        # The next element of /query carries these. ksqlDB's client ignores an unknown key, but rejects an element without a known one.
        self.late_warnings: list[str] = []
        self._rows = rows
        self._media_type = media_type
        self._convert = row_to_json(rows.columns, rows.dialect.zone)

    def _header(self) -> dict[str, Any]:
        rows = self._rows
        header = {"queryId": rows.query_id, "schema": str(Schema(rows.shown_columns)), **self.extras}
        return header | {"timeZone": rows.dialect.zone_name} if rows.dialect.is_standard else header

    def _row(self, row: Row) -> dict[str, Any]:
        return row_object(self._convert(row))

    def _elements(self, values: Sequence[object]) -> bytes:
        if self._media_type == DELIMITED:
            return b"".join([encode(value) + b"\n" for value in values])
        return b"".join([b",\n" + encode(value) for value in values])

    def _query_elements(self, elements: list[dict[str, Any]]) -> bytes:
        if elements and self.late_warnings:
            elements[0]["warnings"], self.late_warnings = self.late_warnings, []
        return self._elements(elements)

    def head(self) -> bytes:
        rows = self._rows
        if rows.is_text:
            return b""
        if self._media_type == KSQL_JSON:
            return b"[" + encode({"header": self._header()})
        names, types = [one.name for one in rows.shown_columns], [str(one.type) for one in rows.columns]
        head = encode({"queryId": rows.query_id, "columnNames": names, "columnTypes": types})
        return head + b"\n" if self._media_type == DELIMITED else b"[" + head

    def batch(self, batch: list[Row]) -> bytes:
        if self._rows.is_text:
            return "".join(f"{line}\n" for (line,) in batch).encode()
        if self._media_type == KSQL_JSON:
            return self._query_elements(list(map(self._row, batch)))
        return self._elements([self._convert(row) for row in batch])

    def notes(self, kind: str, texts: Sequence[str]) -> bytes:
        if self._media_type != KSQL_JSON or self._rows.is_text:
            return b""
        return self._query_elements([{kind: text} for text in texts])

    def tail(self, error: Exception | None, *, with_warnings: bool) -> bytes:
        rows = self._rows
        if rows.is_text:
            return b"" if error is None else f"Error: {error_json(error)['message']}\n".encode()
        tail = self.notes("warning", rows.take_warnings()) if with_warnings else b""
        if error is not None and self._media_type == KSQL_JSON:
            tail += self._query_elements([{"errorMessage": error_json(error)}])
        elif error is not None:
            tail += self._elements([error_json(error)])
        elif rows.final_message is not None:
            tail += self.notes("finalMessage", [rows.final_message])
        elif self.late_warnings:
            tail += self.notes("finalMessage", [" ".join(f"Warning: {text}" for text in self.late_warnings)])
        return tail if self._media_type == DELIMITED else tail + b"]"


@final
class ProtobufRowStream(RowStream):
    """The array of /query, with a Protobuf schema in its header and a message in each row. Raises SqlError if the columns do not fit."""

    def __init__(self, rows: Rows) -> None:
        super().__init__(rows, KSQL_JSON)
        # Optional fields keep NULL apart from 0 and from the empty string.
        spec, formats = format_spec("PROTOBUF_NOSR", {"nullableRepresentation": "optional"}), Formats(None)
        formats.validate(spec, rows.columns, False)
        self._schema = generated_schema(spec, StructType(tuple(Field(one.name, one.type) for one in rows.columns))).text
        self._write = formats.writer(spec, rows.columns, rows.query_id, False)

    def _header(self) -> dict[str, Any]:
        return super()._header() | {"protoSchema": self._schema}

    def _row(self, row: Row) -> dict[str, Any]:
        deletion = {"tombstone": True} if type(row) is Tombstone else {}
        return {"row": {"protobufBytes": base64.b64encode(self._write(row) or b"").decode(), **deletion}}


@final
class ArrowStream(RowStream):
    """The array of /query, with an Arrow IPC stream in place of each batch of rows."""

    def _header(self) -> dict[str, Any]:
        return super()._header() | {"encoding": ARROW_BATCHES}

    def _row(self, row: Row) -> dict[str, Any]:
        return {"arrow": base64.b64encode(packed(row)).decode()}


async def stream_rows(
    exchange: Exchange, rows: Rows, media_type: str, progress: Progress | None, position: str, *, accepts_arrow: bool
) -> Exception | None:
    """Send a result, and return the error that has ended it early, if any. `position` is the session's.

    With `progress`, the client is Odradek's own, which also understands warnings and progress lines.
    """
    stream, has_notes = ProtobufRowStream(rows) if media_type == PROTOBUF else RowStream(rows, media_type), progress is not None
    if accepts_arrow and rows.use_arrow is not None:
        rows.use_arrow()
        stream = ArrowStream(rows, media_type)
    if position and exchange.has_started:
        # A progress line has sent the HTTP headers already.
        stream.extras["position"] = position
    elif position:
        exchange.response_headers.append((POSITION_HEADER.encode(), position.encode()))
    if media_type not in (KSQL_JSON, PROTOBUF):
        rows.tombstone_fault = _DELETIONS
        if rows.may_have_tombstones:
            rows.warnings.append(_DELETIONS)
    in_headers = [] if has_notes else await _add_warning_headers(exchange, rows)

    def collect_late_warnings() -> None:
        if not has_notes:
            stream.late_warnings += [text for text in rows.take_warnings() if text not in in_headers]

    if rows.complete is not None:
        body = stream.head() + stream.batch(rows.complete)
        collect_late_warnings()
        await exchange.respond(body + stream.tail(None, with_warnings=has_notes), 200, media_type)
        return None
    if has_notes and rows.final_message is None:
        rows.final_message = "Query Completed"
    # Clients read /query line by line. If a final element is certain to follow, each line can end with its comma immediately.
    is_eager = media_type in (KSQL_JSON, PROTOBUF) and not rows.is_text and rows.final_message is not None

    def framed(data: bytes) -> bytes:
        return data.removeprefix(b",\n") + b",\n" if is_eager and data else data

    if not (is_open := exchange.has_started):
        await exchange.start(media_type)
    # A progress line has opened the array already.
    await exchange.write(framed(stream.head().removeprefix(b"[" * is_open)))
    error = None
    while True:
        try:
            async with nullcontext() if progress is None else progress.waiting(is_enabled=is_eager):
                batch = await anext(rows)
            if is_eager:
                # A push query may never end, so its warnings cannot wait for the final element.
                collect_late_warnings()
            data = stream.batch(batch) + stream.notes("warning", rows.take_warnings() if has_notes else ())
        except StopAsyncIteration:
            break
        except Exception as raised:
            error = raised
            break
        await exchange.write(framed(data) or (b"\n" if rows.is_push and not batch and media_type == KSQL_JSON else b""))
    collect_late_warnings()
    tail = stream.tail(error, with_warnings=has_notes)
    await exchange.write(tail.removeprefix(b",\n") if is_eager else tail, is_last=True)
    return error


async def _add_warning_headers(exchange: Exchange, rows: Rows) -> list[str]:
    """The layouts of ksqlDB have no element for a warning, so those that are known at the start become headers. Return them."""
    warnings = list(rows.warnings)
    if rows.look_ahead is not None:
        with suppress(TimeoutError):
            warnings += await asyncio.wait_for(rows.look_ahead(), _LOOK_AHEAD_S)
    del warnings[_WARNING_HEADERS_MAX:]
    for text in warnings:
        exchange.response_headers.append((b"x-odradek-warning", text.encode("unicode_escape")[:_WARNING_LENGTH_MAX].strip()))
    return warnings
