"""Writes to ClickHouse over HTTP, for `clickhouse-sink` and for the copies of `CREATE SINK`.

Rows for a user's table are JSON, because the server can parse that into any column type. A copy's own table gets Native blocks, which
have the exact bits. The methods raise RetriableError while the server is unreachable or busy, and ConnectError if it rejects a request.

Status 200 does not confirm a write, because the server can send it before the statement ends. A later error is in a header or in the body.
"""

from __future__ import annotations

import asyncio
import random
import re
from collections.abc import Mapping, Sequence
from functools import partial
from http import HTTPStatus
from typing import Any, Final, final
from urllib.parse import urlencode

from odradek.base.errors import OdradekError
from odradek.connect.connectors.clickhouse_settings import ClickHouseSettings
from odradek.connect.connectors.http_server import BUSY, HttpServer, Patience, Response, ServerUnreachable, tls_of
from odradek.connect.converters.json_text import json_text, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.plugin.errors import ConnectError, RetriableError

# An asynchronous insert is not deduplicated, and may be acknowledged before it is written.
SYNCHRONOUS: Final = {"async_insert": "0"}
# The codes of values that cannot be parsed or converted, and of violated constraints.
_ROW_CODES: Final = frozenset({6, 25, 26, 27, 38, 41, 53, 69, 70, 72, 117, 130, 131, 321, 349, 376, 407, 441, 467, 469, 675, 676, 691})
# It is a row's fault only if the message names the row.
_BAD_ARGUMENTS: Final = 36
# Without parallel quorum inserts, an insert is rejected while another one into its table waits for its quorum.
_AWAITING_QUORUM: Final = 286
_QUORUM_PAUSE_S_MAX: Final = 0.2
_IN_ROW: Final = b"(at row "
_IN_SETTING: Final = b"for setting '"
_CODE_HEADER: Final = "x-clickhouse-exception-code"
_CODE_IN_BODY: Final = re.compile(rb"Code: (\d+)[.,] ")
_FIRST_WORD: Final = re.compile(rb"\s*(\w*)")
_IN_VIEW: Final = b"while pushing to view"


class RefusedRows(OdradekError):
    """The server rejected the rows."""


@final
class ClickHouseWriter:
    def __init__(self, settings: ClickHouseSettings, *, retries: int) -> None:
        """Raises SettingError."""
        self._database, self._timeout_s = settings.database, settings.timeoutSeconds
        self._server = HttpServer(
            [settings.url],
            patience=Patience(read_s=settings.timeoutSeconds, retries=retries),
            headers={"X-ClickHouse-User": settings.username, "X-ClickHouse-Key": str.__str__(settings.password or "")},
            tls=tls_of(settings, settings.stores, [settings.url]),
            busy=BUSY | {408, 500},
            is_final=lambda response: _is_row_error(response) or _error_code(response) == _AWAITING_QUORUM,
        )

    async def aclose(self) -> None:
        await self._server.close()

    async def execute(self, statement: str, options: Mapping[str, str], body: bytes) -> Response:
        """The body continues the statement. The caller checks the status, which is 500 for a statement that has failed late."""
        first_word = _FIRST_WORD.match(statement.encode() or body)
        verb = first_word[1].upper() if first_word else b""
        parameters = {"query": statement, **options}
        if verb == b"SELECT":
            # A row can contain the text of an error, so the server must report errors before it sends rows.
            parameters["wait_end_of_query"] = "1"
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._timeout_s
        while True:
            try:
                response = await self._server.ask("POST", f"/?{urlencode(parameters)}", body, has_failed=partial(_has_failed_late, verb))
            except ServerUnreachable as error:
                raise RetriableError(str(error)) from error
            if response.status < 300 or _error_code(response) != _AWAITING_QUORUM:
                return response
            if loop.time() >= deadline_s:
                raise RetriableError(f"another insert still waits for its quorum: {response.shown}")
            # The pause is random, so that the sinks of one database do not collide again.
            await asyncio.sleep(random.uniform(0, _QUORUM_PAUSE_S_MAX))

    async def run(self, statement: str, options: Mapping[str, str], body: bytes, subject: str = "a request") -> bytes:
        response = await self.execute(statement, options, body)
        if response.status >= 300:
            raise ConnectError(f"ClickHouse rejected {subject}: HTTP status {response.status} {response.shown}")
        return response.content

    async def insert_rows(self, table: str, rows: Sequence[Mapping[str, Any]], options: Mapping[str, str]) -> OdradekError | None:
        """Return the error if one of the rows is invalid."""
        try:
            lines = b"".join(map(_line, rows))
        except DataError as error:
            return error
        return await self._insert(table, "FORMAT JSONEachRow", {"date_time_input_format": "best_effort", **options}, lines)

    async def insert_blocks(
        self, table: str, columns: Sequence[str], blocks: Sequence[bytes], options: Mapping[str, str] = SYNCHRONOUS
    ) -> None:
        """The values in the blocks must have been checked, so a rejection is the table's fault."""
        rejection = await self._insert(table, f"({', '.join(map(quoted, columns))}) FORMAT Native", options, b"".join(blocks))
        if rejection is not None:
            raise ConnectError(f"ClickHouse rejected the rows: {rejection}")

    async def _insert(self, table: str, data_format: str, options: Mapping[str, str], data: bytes) -> RefusedRows | None:
        response = await self.execute(f"INSERT INTO {quoted(self._database, table)} {data_format}", {**SYNCHRONOUS, **options}, data)
        if response.status < 300:
            return None
        reason = f"HTTP status {response.status} {response.shown}"
        if _IN_VIEW in response.content:
            # The halves of a split insert would have other tokens, and so duplicate these rows.
            raise ConnectError(f"a materialized view of {table} failed, and the table may have the rows already: {reason}")
        is_too_large = response.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and _error_code(response) is None
        if not (_is_row_error(response) or is_too_large):
            raise ConnectError(f"ClickHouse rejected the request: {reason}")
        return RefusedRows(reason)


def _has_failed_late(verb: bytes, response: Response) -> bool:
    """Whether a statement that starts with `verb` has failed despite a successful status."""
    if response.headers.get(_CODE_HEADER, "0") != "0":
        return True
    if verb == b"INSERT":
        # A successful insert has no output.
        return bool(response.content.strip())
    return verb != b"SELECT" and _CODE_IN_BODY.search(response.content) is not None


def _error_code(response: Response) -> int | None:
    """None if the error is not from ClickHouse, but from a proxy."""
    header = response.headers.get(_CODE_HEADER, "")
    if header.isdecimal():
        return int(header)
    found = _CODE_IN_BODY.search(response.content)
    return None if found is None else int(found[1])


def _is_row_error(response: Response) -> bool:
    code = _error_code(response)
    if code == _BAD_ARGUMENTS:
        return _IN_ROW in response.content
    # An invalid value of a setting has the same codes.
    return code in _ROW_CODES and _IN_SETTING not in response.content


def _line(row: Mapping[str, Any]) -> bytes:
    """A row in the format JSONEachRow, whose strings can hold any bytes. Raises DataError."""
    try:
        return json_text(_with_raw_bytes(row)).encode(errors="surrogateescape") + b"\n"
    except (UnicodeEncodeError, RecursionError) as error:
        raise DataError(f"this row cannot be written as JSON: {error}") from error


def _with_raw_bytes(value: Any) -> Any:
    """A copy in which NaN and the infinities are strings, and so are bytes, with surrogate escapes for invalid UTF-8."""
    if isinstance(value, dict):
        return {_with_raw_bytes(name): one if type(one) in (str, int) else _with_raw_bytes(one) for name, one in value.items()}
    if isinstance(value, list):
        return [_with_raw_bytes(one) for one in value]
    if isinstance(value, bytes):
        return value.decode(errors="surrogateescape")
    return with_quoted_floats(value) if isinstance(value, float) else value


def quoted(*names: str) -> str:
    return ".".join("`" + name.replace("\\", "\\\\").replace("`", "\\`") + "`" for name in names)


def literal(text: str) -> str:
    return f"unhex('{text.encode().hex()}')"
