"""Sends statements to a server over ksqlDB's HTTP API. The server has no sessions, so SET, DEFINE and the position are kept here."""

from __future__ import annotations

import base64
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from datetime import tzinfo
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead
from importlib.util import find_spec
from itertools import chain
from ssl import SSLContext
from typing import Any, Final, final
from urllib.parse import urlsplit

import msgspec

from odradek.base.sql_headers import OWN_CLIENT_HEADER
from odradek.net.default_tls import default_context
from odradek.net.server_choice import choose_server, split_urls
from odradek.sql.answers import answer_of
from odradek.sql.client.batches import declared_columns
from odradek.sql.client.missing_routes import lacks_route
from odradek.sql.client.result import Result
from odradek.sql.client.server_address import ServerUnreachable as ServerUnreachable
from odradek.sql.client.server_address import checked_tls, credential_headers, error_of, port_of
from odradek.sql.errors import SqlError
from odradek.sql.json_values import decode, encode, row_from_json
from odradek.sql.language.dialect import DIALECT_SETTING, Dialect, zone_named
from odradek.sql.language.syntax.access_parser import ROLE_SETTING
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.statements import Define, SetProperty
from odradek.sql.language.syntax.tokens import scan
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING, Row
from odradek.sql.results import ARROW_BATCHES, EARLY_PROGRESS, FEATURES_HEADER, POSITION_HEADER, Answer, Tombstone
from odradek.sql.serving.folders.messages import Export, Folder, FolderPlan

_CONNECT_TIMEOUT_S: Final = 10.0
_READ_BYTES: Final = 1 << 16
# The first query after a change waits this long for the persistent queries, so that it sees the change.
_CATCH_UP_MS: Final = 10_000


@final
class Remote:
    """Implements `Backend`. Each statement has a separate connection, so closing a result cancels its query."""

    def __init__(
        self, url: str, properties: Mapping[str, str], *, user: tuple[str, str] | None, token: str | None, tls_ca: str | SSLContext | None
    ) -> None:
        self._urls = url
        # The server of the latest request.
        self.url = split_urls(url)[0]
        self.variables: dict[str, str] = {}
        self.on_progress: Callable[[str], None] | None = None
        self.position = ""
        self._properties = dict(properties)
        self._sequence_number: int | None = None
        self._has_changed = False
        self._tls = checked_tls(url, tls_ca)
        self._headers = {"Content-Type": "application/vnd.ksql.v1+json", "Accept": "application/vnd.ksql.v1+json"}
        self._headers[FEATURES_HEADER] = f"{EARLY_PROGRESS} {ARROW_BATCHES}" if find_spec("pyarrow") else EARLY_PROGRESS
        self._headers |= credential_headers(user, token)

    @property
    def is_standard(self) -> bool:
        return Dialect.of({DIALECT_SETTING: "standard", **self._properties}).is_standard

    def close(self) -> None:
        """There is nothing to release."""

    def info(self) -> dict[str, Any]:
        found: dict[str, Any] = self._call("/info", None)["KsqlServerInfo"]
        return found

    def plan_folder(self, folder: Folder) -> FolderPlan:
        return msgspec.convert(self._call_definitions("plan", msgspec.to_builtins(folder)), FolderPlan)

    def export_folder(self) -> Export:
        return msgspec.convert(self._call_definitions("export", {}), Export)

    def _call_definitions(self, action: str, body: object) -> Any:
        try:
            return self._call(f"/definitions/{action}", body)
        except SqlError as error:
            if lacks_route(error):
                error.hint = f"The SQL server at {self.url} cannot {action} definitions. It must run this release of Odradek."
            raise

    def execute(self, text: str) -> Result:
        keyword = next((token.text.upper() for token in scan(text) if token.kind != "comment"), "")
        if keyword in ("SET", "RESET", "UNSET", "DEFINE", "UNDEFINE"):
            self._set(text)
            return Result.of(Answer(tag="SET"))
        if keyword in ("SELECT", "WITH", "VALUES", "TABLE", "(", "PRINT"):
            return self._query(text, is_text=keyword == "PRINT")
        entities = self._call("/ksql", self._request(text))
        self._has_changed |= keyword in ("CREATE", "INSERT", "RESUME")
        if entities and entities[0].get("commandSequenceNumber", -1) >= 0:
            self._sequence_number = entities[0]["commandSequenceNumber"]
        return Result.of(answer_of(keyword, entities[0] if entities else None))

    def _set(self, text: str) -> None:
        statement = parse_statement(text, {name.upper(): value for name, value in self.variables.items()})
        assert isinstance(statement, SetProperty | Define)
        if isinstance(statement, SetProperty):
            # A session must be able to leave a role that it has lost.
            others = {name: value for name, value in self._properties.items() if name != ROLE_SETTING or name != statement.name}
            self._call("/ksql", self._request(text) | {"streamsProperties": others})
        values = self._properties if isinstance(statement, SetProperty) else self.variables
        for name in [name for name in values if name.upper() == statement.name.upper()]:
            del values[name]
        if statement.value is not None:
            values[statement.name] = statement.value

    def _request(self, text: str) -> dict[str, Any]:
        session = {"streamsProperties": self._properties, "sessionVariables": self.variables}
        return {"ksql": text, **session, "commandSequenceNumber": self._sequence_number}

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except (OSError, HTTPException, msgspec.DecodeError) as error:
            raise ServerUnreachable(f"The SQL server at {self.url} is not available: {error}") from error

    def _send(self, path: str, body: object) -> tuple[HTTPConnection, HTTPResponse, socket.socket]:
        self.url = choose_server(self._urls, self._tls)
        address = urlsplit(self.url)
        host, port, timeout_s = address.hostname or "", port_of(address), _CONNECT_TIMEOUT_S
        connection = (
            HTTPSConnection(host, port, timeout=timeout_s, context=self._tls or default_context())
            if address.scheme == "https"
            else HTTPConnection(host, port, timeout_s)
        )
        try:
            with self._reporting():
                connection.connect()
                # The connection forgets its socket if the response is the last one.
                connected = connection.sock
                connected.settimeout(timeout_s if body is None else None)
                headers = self._headers | {OWN_CLIENT_HEADER: str(_CATCH_UP_MS if self._has_changed else 0)}
                if self.position:
                    headers[POSITION_HEADER] = self.position
                target = address.path.rstrip("/") + path
                connection.request("GET" if body is None else "POST", target, None if body is None else encode(body), headers)
                response = connection.getresponse()
                if response.status != 200:
                    raise error_of(decode(response.read()))
        except BaseException:
            connection.close()
            raise
        return connection, response, connected

    def _call(self, path: str, body: object) -> Any:
        connection, response, _ = self._send(path, body)
        with closing(connection), self._reporting():
            return msgspec.json.decode(response.read())

    def _query(self, text: str, *, is_text: bool) -> Result:
        connection, response, connected = self._send("/query", self._request(text))
        new_result = partial(Result, close=connection.close, interrupt=partial(_shut_down, connected))
        self._has_changed = False
        lines, warnings = self._lines(response), list[str]()
        if is_text:
            batches = ([(line.decode(),) for line in batch] for batch in lines)
            return new_result([Column("RECORD", STRING)], batches, is_push=True, is_text=True)
        elements = self._elements(lines, warnings)
        try:
            first, *rest = next(filter(None, elements))
            header = first["header"]
            columns = declared_columns(header["schema"])
        except BaseException:
            connection.close()
            raise
        self.position = header.get("position") or response.getheader(POSITION_HEADER) or self.position
        zone = zone_named(header.get("timeZone", "UTC"))
        if header.get("encoding") == ARROW_BATCHES:
            return _arrow_result(columns, chain(rest, chain.from_iterable(elements)), new_result, warnings, zone)
        is_push = any(token.text.upper() == "EMIT" for token in scan(text))
        return new_result(columns, _rows(columns, chain([rest], elements)), warnings=warnings, is_push=is_push, zone=zone)

    def _lines(self, response: HTTPResponse) -> Iterator[list[bytes]]:
        pending: list[bytes] = []
        with self._reporting():
            while chunk := response.read1(_READ_BYTES):
                *lines, rest = chunk.split(b"\n")
                if lines:
                    lines[0], pending = b"".join([*pending, lines[0]]), []
                pending.append(rest)
                yield [line for line in lines if line]
            # `read1` raises for a truncated chunked body, but not for a body that ends before its Content-Length.
            if response.length:
                raise IncompleteRead(b"".join(pending), response.length)
        if last := b"".join(pending):
            yield [last]

    def _elements(self, lines: Iterator[list[bytes]], warnings: list[str]) -> Iterator[list[Any]]:
        """Handle errors, warnings and progress, and yield the other elements."""
        for batch in lines:
            others: list[Any] = []
            for element in map(_element, batch):
                if "errorMessage" in element:
                    yield others
                    raise error_of(element["errorMessage"])
                if "warning" in element:
                    warnings.append(element["warning"])
                elif "progress" not in element:
                    others.append(element)
                elif self.on_progress is not None:
                    self.on_progress(element["progress"])
            yield others


def _shut_down(connected: socket.socket) -> None:
    """End a read in another thread. The method of a TLS socket would also discard the session that this read uses."""
    with suppress(OSError):
        socket.socket.shutdown(connected, socket.SHUT_RDWR)


def _rows(columns: list[Column], elements: Iterator[list[Any]]) -> Iterator[list[Row]]:
    convert = row_from_json(columns)
    for batch in elements:
        yield [convert(Tombstone(row["columns"]) if row.get("tombstone") else row["columns"]) for one in batch if (row := one.get("row"))]


def _arrow_result(
    columns: list[Column], elements: Iterator[Any], new_result: Callable[..., Result], warnings: list[str], zone: tzinfo
) -> Result:
    # Arrow is slow to import, and other statements do not need it.
    import pyarrow as pa

    from odradek.sql.engines.duck.storage import rows_of

    is_arrow, types = False, [column.type for column in columns]

    def use_arrow() -> None:
        nonlocal is_arrow
        is_arrow = True

    def batches() -> Iterator[list[Row]]:
        for data in filter(None, (one.get("arrow") for one in elements)):
            table = pa.ipc.open_stream(base64.b64decode(data)).read_all()
            table.validate(full=True)
            yield [table] if is_arrow else rows_of(table, types)

    return new_result(columns, batches(), warnings=warnings, use_arrow=use_arrow, zone=zone)


def _element(line: bytes) -> Any:
    """Each line has one object of a JSON array."""
    return decode(line.strip(b"[], \r") or b"{}")
