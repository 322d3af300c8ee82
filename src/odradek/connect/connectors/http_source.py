"""Asks a server again and again for what is new, with the configuration of `com.github.castorm.kafka.connect.http.HttpSourceConnector`.

    http.request.url=https://example.org/orders
    http.request.params=after=${offset.id}
    http.offset.initial=id=0
    http.response.list.pointer=/items
    http.response.record.offset.pointer=id=/id

Each record of a response says how far was read: its values stand in the next request, wherever `${offset.NAME}` is. A record that has come
before, because the server counts the last one in, is passed over.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final, final
from urllib.parse import quote, urlsplit

from odradek.base.errors import SettingError
from odradek.connect.connectors.exactness import ExactSourceSettings
from odradek.connect.connectors.http_server import BUSY, HttpServer, Patience, ServerUnreachable, tls_of
from odradek.connect.connectors.http_sink import pairs_of
from odradek.connect.converters.json_text import parsed_json
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import Password, setting

_OFFSET: Final = re.compile(r"\$\{offset\.(\w+)\}")
PAUSE_S_MAX: Final = 0.5


@dataclass(frozen=True, kw_only=True)
class HttpSourceSettings(ExactSourceSettings):
    """Pointers are those of JSON (RFC 6901): `/items/0`."""

    http_request_url: str = setting("What to ask for.")
    kafka_topic: str = setting("The topic that gets the records.")
    http_request_method: str = setting("How to ask.", default="GET", one_of=("GET", "POST", "PUT"))
    http_request_headers: tuple[str, ...] = setting("Headers, as name:value.", default=())
    http_request_params: str = setting("What stands behind the ? of the address.", default="")
    http_request_body: str = setting("The body of the request.", default="")
    http_auth_type: str = setting("How this client is known to the server.", default="None", one_of=("None", "Basic"))
    http_auth_user: str | None = setting("The user.", default=None)
    http_auth_password: Password | None = setting("The user's password.", default=None)
    http_offset_initial: tuple[str, ...] = setting("The offset of the first request, as name=value.", default=())
    http_response_list_pointer: str = setting("Where the records stand in a response.", default="")
    http_response_record_pointer: str = setting("Where the value stands in a record.", default="")
    http_response_record_key_pointer: str | None = setting("Where the key stands in a record.", default=None)
    http_response_record_offset_pointer: tuple[str, ...] = setting(
        "Where the parts of the offset stand in a record, as name=/pointer.", default=()
    )
    http_timer_interval_millis: int = setting("How often to ask.", default=60_000, minimum=0)
    http_client_read_timeout_millis: int = setting("How long a response may take.", default=30_000, minimum=1)


@final
class HttpSource(SourceConnector[HttpSourceSettings]):
    """One task; values are what the JSON says."""

    aliases = ("com.github.castorm.kafka.connect.http.HttpSourceConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = {
        "http.timer.catchup.interval.millis": "after a response with records, the next request goes at once",
        "http.client.connection.timeout.millis": "see http.client.read.timeout.millis",
    }
    # Where each record says how far was read, and the next request asks for what is behind that.
    goes_on_exactly = True

    @classmethod
    async def validate(cls, settings: HttpSourceSettings) -> Mapping[str, str]:
        """Whether pairs and the address are written as they have to be."""
        problems = {}
        for name, texts in (
            ("http.offset.initial", settings.http_offset_initial),
            ("http.response.record.offset.pointer", settings.http_response_record_offset_pointer),
        ):
            try:
                _named(name, texts)
            except SettingError as error:
                problems[name] = str(error)
        if urlsplit(settings.http_request_url).scheme not in ("http", "https"):
            problems["http.request.url"] = f"{settings.http_request_url} is no address: write it as https://example.org/path"
        request = (settings.http_request_url, settings.http_request_params, settings.http_request_body)
        if settings.has_to_be_exact and not (settings.http_response_record_offset_pointer and any(map(_OFFSET.search, request))):
            problems.setdefault(
                "http.response.record.offset.pointer",
                "exactly.once.support=required needs to know how far was read: say here where each record has that, "
                "and ask for what is behind it with ${offset.NAME} in the request",
            )
        return problems

    async def open(self) -> None:
        """Go on where the last run has ended."""
        settings, parts = self.settings, urlsplit(self.settings.http_request_url)
        self._partition = {"url": settings.http_request_url}
        self._path = parts.path or "/"
        self._query = "&".join(one for one in (parts.query, settings.http_request_params) if one)
        self._pointers = _named("http.response.record.offset.pointer", settings.http_response_record_offset_pointer)
        self._offset: dict[str, Any] = {**_named("http.offset.initial", settings.http_offset_initial)}
        self._offset |= await self.context.offset(self._partition) or {}
        self._due_s = 0.0
        login = (
            (settings.http_auth_user or "", str(settings.http_auth_password or "")) if settings.http_auth_type.lower() == "basic" else None
        )
        self._server = HttpServer(
            [f"{parts.scheme}://{parts.netloc}"],
            patience=Patience(read_s=settings.http_client_read_timeout_millis / 1_000),
            headers={"Accept": "application/json", **pairs_of(settings.http_request_headers)},
            login=login,
            tls=tls_of(self.context.config, "http.") if parts.scheme == "https" else None,
            busy=BUSY | {500},
        )

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_server"):
            await self._server.close()

    async def poll(self) -> Sequence[ConnectRecord]:
        """What is new, when it is time to ask."""
        wait_s = self._due_s - time.monotonic()
        if wait_s > 0:
            await asyncio.sleep(min(wait_s, PAUSE_S_MAX))
            return []
        records = self._records(await self._ask())
        if not records or not self._pointers:
            self._due_s = time.monotonic() + self.settings.http_timer_interval_millis / 1_000
        return records

    async def _ask(self) -> Any:
        query = _OFFSET.sub(lambda part: quote(self._part(part), safe=""), self._query)
        body = _OFFSET.sub(self._part, self.settings.http_request_body)
        path = _OFFSET.sub(lambda part: quote(self._part(part), safe=""), self._path) + (f"?{query}" if query else "")
        try:
            response = await self._server.ask(self.settings.http_request_method.upper(), path, body.encode() or None)
        except ServerUnreachable as error:
            raise RetriableError(str(error)) from error
        if response.status >= 300:
            raise ConnectError(f"{self.settings.http_request_url} answers HTTP status {response.status} {response.shown}")
        try:
            return parsed_json(response.content) if response.content.strip() else []
        except DataError as error:
            raise ConnectError(f"{self.settings.http_request_url}: {error}") from error

    def _part(self, found: re.Match[str]) -> str:
        if found[1] not in self._offset:
            raise ConnectError(f"the offset has no {found[1]} yet: give it a first value in http.offset.initial")
        return str(self._offset[found[1]])

    def _records(self, content: Any) -> list[ConnectRecord]:
        found = pointed_at(content, self.settings.http_response_list_pointer)
        before, records = dict(self._offset), []
        for one in found if isinstance(found, list) else [] if found is None else [found]:
            offset = {name: pointed_at(one, pointer) for name, pointer in self._pointers.items()}
            if offset and {name: str(value) for name, value in offset.items()} == {name: str(before.get(name)) for name in offset}:
                continue  # the last one of the time before
            self._offset |= offset
            key = self.settings.http_response_record_key_pointer
            records.append(
                ConnectRecord(
                    self.settings.kafka_topic,
                    pointed_at(one, self.settings.http_response_record_pointer),
                    None if key is None else pointed_at(one, key),
                    source_partition=self._partition,
                    source_offset=dict(self._offset),
                )
            )
        return records


def pointed_at(content: Any, pointer: str) -> Any:
    """What a pointer of JSON leads to, or None; an empty one, or a slash alone, is everything."""
    for step in pointer.split("/")[1:] if pointer.strip("/") else ():
        name = step.replace("~1", "/").replace("~0", "~")
        if isinstance(content, dict):
            content = content.get(name)
        elif isinstance(content, list) and name.isascii() and name.isdigit() and int(name) < len(content):
            content = content[int(name)]
        else:
            return None
    return content


def _named(name: str, texts: Sequence[str]) -> dict[str, str]:
    pairs = [[part.strip() for part in text.split("=", 1)] for text in texts]
    if any(len(pair) != 2 or not all(pair) for pair in pairs):
        raise SettingError(f"{name}={','.join(texts)} is written as name=value,name=value")
    return dict(pairs)
