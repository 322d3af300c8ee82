"""Polls an HTTP server for new records, with the configuration of `com.github.castorm.kafka.connect.http.HttpSourceConnector`.

    http.request.url=https://example.org/orders
    http.request.params=after=${offset.id}
    http.offset.initial=id=0
    http.response.list.pointer=/items
    http.response.record.offset.pointer=id=/id

Each record of a response has an offset, whose values replace `${offset.NAME}` in the next request. If a response contains the record at
the current offset, that record is skipped, and so are those before it when the order of the response is known.
"""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from hashlib import blake2b
from typing import Any, ClassVar, Final, final
from urllib.parse import quote, urlsplit

from odradek.base.errors import SettingError
from odradek.connect.connectors.http_server import (
    BUSY,
    HttpServer,
    Patience,
    ServerUnreachable,
    shown_url,
    tls_of,
    tls_problems,
    tls_stores,
    without_credentials,
)
from odradek.connect.connectors.http_sink import pairs_of
from odradek.connect.converters.json_text import parsed_json
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.exactness import ExactSourceSettings
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings

_OFFSET: Final = re.compile(r"\$\{offset\.(\w+)\}")
PAUSE_S_MAX: Final = 0.5
_PACKAGE: Final = "com.github.castorm.kafka.connect.http."
_OFFSET_FILTER: Final = "OffsetRecordFilterFactory"
_TIMESTAMP_FILTER: Final = "OffsetTimestampRecordFilterFactory"
_NO_FILTER: Final = "PassthroughRecordFilterFactory"
# A timestamp neither identifies records nor orders those that share it, so an offset also lists digests of the delivered
# records with its timestamp.
_DELIVERED: Final = "delivered"
# If more records share a timestamp, the oldest of them can be delivered again.
DELIVERED_MAX: Final = 1_000


@dataclass(frozen=True, kw_only=True)
class HttpSourceSettings(ExactSourceSettings, TlsSettings):
    """The pointer settings are JSON Pointers (RFC 6901), such as `/items/0`."""

    http_request_url: str = setting("The URL to poll.")
    kafka_topic: str = setting("The topic to write to.")
    http_request_method: str = setting("The HTTP method.", default="GET", one_of=("GET", "POST", "PUT"))
    http_request_headers: tuple[str, ...] = setting("Headers, as name:value.", default=())
    http_request_params: str = setting("The query string, without the leading question mark.", default="")
    http_request_body: str = setting("The body of the request.", default="")
    http_auth_type: str = setting("How to authenticate.", default="None", one_of=("None", "Basic"))
    http_auth_user: str | None = setting("The user.", default=None)
    http_auth_password: Password | None = setting("The user's password.", default=None)
    http_offset_initial: tuple[str, ...] = setting("The offset of the first request, as name=value.", default=())
    http_response_list_pointer: str = setting("The JSON Pointer to the list of records in a response.", default="")
    http_response_record_pointer: str = setting("The JSON Pointer to the value in a record.", default="")
    http_response_record_key_pointer: str | None = setting("The JSON Pointer to the key in a record.", default=None)
    http_response_record_offset_pointer: tuple[str, ...] = setting(
        f"The JSON Pointers to the offset's fields in a record, as name=/pointer. Only {_NO_FILTER} works without them.", default=()
    )
    http_timer_interval_millis: int = setting("How often to poll.", default=60_000, minimum=0)
    http_timer_catchup_interval_millis: int = setting(
        "The delay after a response that has advanced the offset in the request. The Java connector defaults to 30 s.", default=0, minimum=0
    )
    http_response_list_order_direction: str = setting(
        "Whether the oldest (ASC) or the newest (DESC) record comes first. IMPLICIT compares the `timestamp` offsets, or numeric ones.",
        default="IMPLICIT", one_of=("ASC", "DESC", "IMPLICIT"),
    )  # fmt: skip
    http_record_filter_factory: str = setting(
        f"Which records to skip: those up to the offset, those not after its `timestamp` ({_TIMESTAMP_FILTER}), or none ({_NO_FILTER}).",
        default=_OFFSET_FILTER,
    )
    stores: Mapping[str, str] = tls_stores("http.")
    http_client_read_timeout_millis: int = setting("How long to wait for a response.", default=30_000, minimum=1)


@final
class HttpSource(SourceConnector[HttpSourceSettings]):
    """Runs one task. Record values are the parsed JSON."""

    aliases = ("com.github.castorm.kafka.connect.http.HttpSourceConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = {
        **each(
            "http.client.connection.timeout.millis http.client.ttl.millis http.client.max-idle", "the connection pool is not configurable"
        ),
        "http.response.record.timestamp.*": "records get the time at which they are written, and offsets are used as the server sent them",
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {
        **{
            name: Unsupported("it names a Java class", (_PACKAGE + default,))
            for name, default in (
                ("http.timer", "timer.AdaptableIntervalTimer"),
                ("http.client", "client.okhttp.OkHttpClient"),
                ("http.auth", "auth.ConfigurableHttpAuthenticator"),
                ("http.request.factory", "request.template.TemplateHttpRequestFactory"),
                ("http.request.template.factory", "request.template.freemarker.BackwardsCompatibleFreeMarkerTemplateFactory"),
                ("http.response.parser", "response.PolicyHttpResponseParser"),
                ("http.response.policy", "response.StatusCodeHttpResponsePolicy"),
                ("http.response.policy.parser", "response.KvHttpResponseParser"),
                ("http.response.record.parser", "response.jackson.JacksonKvRecordHttpResponseParser"),
                ("http.record.sorter", "record.OrderDirectionSourceRecordSorter"),
            )
        },
        "http.response.record.mapper": Unsupported("the value is always the record's JSON"),
        "http.response.policy.codes.process": Unsupported("any status above 299 fails the task", ("200..299",)),
        "http.response.policy.codes.skip": Unsupported("any status above 299 fails the task"),
        "http.client.proxy.*": Unsupported("proxies are not implemented"),
        "http.client.keystore*": Unsupported("use tls.certificate.file"),
        "http.throttler.*": Unsupported("it was renamed to http.timer.*"),
    }
    # Only if each record contains its offset, and the next request selects the records after that offset.
    supports_exactly_once = True

    @classmethod
    async def validate(cls, settings: HttpSourceSettings) -> Mapping[str, str]:
        """Check the name=value pairs, the URL, TLS, the templates, the filter and the exactly-once requirements."""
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
            problems["http.request.url"] = f"{shown_url(settings.http_request_url)} is not an HTTP URL, such as https://example.org/path"
        problems |= tls_problems(settings, settings.stores, [settings.http_request_url])
        request = (settings.http_request_url, settings.http_request_params, settings.http_request_body)
        templates = dict(zip(("url", "params", "body"), (_OFFSET.sub("", text) for text in request), strict=True))
        for name, rest in {**templates, "headers": ",".join(settings.http_request_headers)}.items():
            if "${" in rest or "<#" in rest:
                problems[f"http.request.{name}"] = (
                    f"http.request.{name} has an unsupported template: only ${{offset.NAME}} in the URL, parameters and body is replaced"
                )
        filter_name = settings.http_record_filter_factory.rpartition(".")[2]
        if filter_name not in (_OFFSET_FILTER, _TIMESTAMP_FILTER, _NO_FILTER):
            problems["http.record.filter.factory"] = f"the filters are {_OFFSET_FILTER}, {_TIMESTAMP_FILTER} and {_NO_FILTER}"
        if settings.has_to_be_exact and not (settings.http_response_record_offset_pointer and any(map(_OFFSET.search, request))):
            problems.setdefault(
                "http.response.record.offset.pointer",
                "exactly.once.support=required needs an offset: specify where each record has it, and request the records after it with "
                "${offset.NAME}",
            )
        if not settings.http_response_record_offset_pointer and filter_name != _NO_FILTER:
            problems.setdefault(
                "http.response.record.offset.pointer",
                "Without an offset, each poll and each restart repeats the whole response. Set http.response.record.offset.pointer to "
                f"where each record has its id, such as id=/id. To publish every response, set http.record.filter.factory={_NO_FILTER}",
            )
        return problems

    async def open(self) -> None:
        """Resume from the stored offset."""
        settings, parts = self.settings, urlsplit(self.settings.http_request_url)
        self._partition = {"url": without_credentials(settings.http_request_url)}
        self._path = parts.path or "/"
        self._query = "&".join(one for one in (parts.query, settings.http_request_params) if one)
        self._pointers = _named("http.response.record.offset.pointer", settings.http_response_record_offset_pointer)
        self._offset: dict[str, Any] = {**_named("http.offset.initial", settings.http_offset_initial)}
        # Earlier releases stored the offset under the URL with its credentials.
        self._offset |= await self.context.offset(self._partition) or await self.context.offset({"url": settings.http_request_url}) or {}
        self._due_s = 0.0
        login = (
            (settings.http_auth_user or "", str(settings.http_auth_password or "")) if settings.http_auth_type.lower() == "basic" else None
        )
        self._server = HttpServer(
            [f"{parts.scheme}://{parts.netloc}"],
            patience=Patience(read_s=settings.http_client_read_timeout_millis / 1_000),
            headers={"Accept": "application/json", **pairs_of(settings.http_request_headers)},
            login=login,
            tls=tls_of(settings, settings.stores, [settings.http_request_url]),
            follows_redirects=True,
            busy=BUSY | {500},
        )

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_server"):
            await self._server.close()

    async def poll(self) -> Sequence[ConnectRecord]:
        """Fetch new records if the next request is due."""
        wait_s = self._due_s - time.monotonic()
        if wait_s > 0:
            await asyncio.sleep(min(wait_s, PAUSE_S_MAX))
            return []
        request = self._request()
        records = self._records(await self._ask(*request))
        # Repeating the same request immediately would only flood the server.
        is_catching_up = self._request() != request
        delay_ms = self.settings.http_timer_catchup_interval_millis if is_catching_up else self.settings.http_timer_interval_millis
        self._due_s = time.monotonic() + delay_ms / 1_000
        return records

    def _request(self) -> tuple[str, str]:
        """The path with the query, and the body, at the current offset."""
        path, query = (_OFFSET.sub(lambda part: quote(self._part(part), safe=""), text) for text in (self._path, self._query))
        return path + (f"?{query}" if query else ""), _OFFSET.sub(self._part, self.settings.http_request_body)

    async def _ask(self, path: str, body: str) -> Any:
        url = shown_url(self.settings.http_request_url)
        try:
            response = await self._server.ask(self.settings.http_request_method.upper(), path, body.encode() or None)
        except ServerUnreachable as error:
            raise RetriableError(str(error)) from error
        if response.status in range(300, 400) and (location := response.headers.get("location")):
            raise ConnectError(f"{url} redirects to {shown_url(location)}, which is another origin or a loop: update http.request.url")
        if response.status >= 300:
            raise ConnectError(f"{url} returned HTTP status {response.status} {response.shown}")
        try:
            return _with_floats(parsed_json(response.content, has_decimals=True)) if response.content.strip() else []
        except DataError as error:
            raise ConnectError(f"{url}: {error}") from error

    def _part(self, found: re.Match[str]) -> str:
        if found[1] not in self._offset:
            raise ConnectError(f"the offset has no {found[1]} yet: give it a first value in http.offset.initial")
        return str(self._offset[found[1]])

    def _records(self, content: Any) -> list[ConnectRecord]:
        found = pointed_at(content, self.settings.http_response_list_pointer)
        items = found if isinstance(found, list) else [] if found is None else [found]
        records = []
        for one, offset in self._new([(one, self._offset_of(one)) for one in items]):
            if "timestamp" in offset:
                earlier = self._offset.get(_DELIVERED, []) if self._is_current({"timestamp": offset["timestamp"]}) else []
                self._offset[_DELIVERED] = [*earlier, _digest(one if len(offset) == 1 else offset)][-DELIVERED_MAX:]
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

    def _offset_of(self, item: Any) -> dict[str, Any]:
        offset = {name: pointed_at(item, path) for name, path in self._pointers.items()}
        if offset and all(value is None for value in offset.values()):
            raise ConnectError(f"a record has no value at {', '.join(self._pointers.values())}: check http.response.record.offset.pointer")
        return {name: str(value) if isinstance(value, Decimal) else value for name, value in offset.items()}

    def _is_current(self, offset: Mapping[str, Any]) -> bool:
        return all(str(value) == str(self._offset.get(name)) for name, value in offset.items())

    def _new(self, items: list[tuple[Any, dict[str, Any]]]) -> list[tuple[Any, dict[str, Any]]]:
        """The items that are past the current offset, oldest first."""
        direction = self.settings.http_response_list_order_direction.upper()
        order_name = "timestamp" if "timestamp" in self._pointers else next(iter(self._pointers), "")
        ranks = [rank for _, offset in items if (rank := _rank(offset.get(order_name))) is not None]
        if direction == "IMPLICIT" and len(ranks) == len(items) and len(set(ranks)) > 1:
            direction = "ASC" if ranks == sorted(ranks) else "DESC" if ranks == sorted(ranks, reverse=True) else direction
        if direction == "DESC":
            items = items[::-1]
        filter_name = self.settings.http_record_filter_factory.rpartition(".")[2]
        if filter_name == _NO_FILTER or not self._pointers:
            return items
        if filter_name == _TIMESTAMP_FILTER and (reached := _rank(self._offset.get("timestamp"))) is not None:
            return [item for item in items if (rank := _rank(item[1].get("timestamp"))) is None or rank > reached]
        is_current = [self._is_current(offset) for _, offset in items]
        start = is_current.index(True) if direction != "IMPLICIT" and any(is_current) else 0
        delivered = set(self._offset.get(_DELIVERED, ())) if "timestamp" in self._pointers else set()
        if self._pointers.keys() != {"timestamp"}:
            # The server can list a new record before the current one if both have the same timestamp.
            while start and 0 < len(delivered) < DELIVERED_MAX and self._is_current({"timestamp": items[start - 1][1]["timestamp"]}):
                start -= 1
            return [item for item in items[start:] if not self._is_current(item[1]) and _digest(item[1]) not in delivered]
        return [
            item
            for item, current in zip(items[start:], is_current[start:], strict=True)
            if not current or (delivered and _digest(item[0]) not in delivered)
        ]


def _digest(item: object) -> str:
    return blake2b(json.dumps(item, sort_keys=True, default=str).encode(), digest_size=8).hexdigest()


def _with_floats(value: Any) -> Any:
    """Convert each decimal to a float, unless that would change its digits."""
    if isinstance(value, Decimal):
        return float(value) if Decimal(repr(float(value))) == value else value
    if isinstance(value, dict):
        return {name: _with_floats(one) for name, one in value.items()}
    return [_with_floats(one) for one in value] if isinstance(value, list) else value


def _rank(value: object) -> float | None:
    """A number, or an ISO 8601 timestamp in milliseconds, for comparing offsets; None for anything else."""
    text = str(value)
    if re.fullmatch(r"-?\d{1,30}(\.\d+)?", text):
        return float(text) if "." in text else int(text)
    try:
        timestamp = datetime.fromisoformat(text)
    except ValueError:
        return None
    return timestamp.replace(tzinfo=timestamp.tzinfo or UTC).timestamp() * 1_000


def pointed_at(content: Any, pointer: str) -> Any:
    """Resolve a JSON Pointer, or return None if nothing matches. An empty pointer or a single slash selects the whole document."""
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
        raise SettingError(f"{name}={','.join(texts)} must have the form name=value,name=value")
    return dict(pairs)
