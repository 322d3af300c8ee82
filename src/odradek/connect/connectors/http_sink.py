"""Posts records to an HTTP server, singly or in batches, with the configuration of `io.aiven.kafka.connect.http.HttpSinkConnector`.

A record that the server rejects for its content is reported as an errant record. A request is retried if the server is busy or has an
internal error. A request that is repeated, also after a crash, has the same `Idempotency-Key` header.
"""

from __future__ import annotations

import ssl
import sys
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple, final
from urllib.parse import urlsplit

from odradek.base.errors import OdradekError, SettingError
from odradek.config.setting import Importance
from odradek.connect.connectors.batching import request_ranges
from odradek.connect.connectors.http_login import ClientToken, TokenRequest
from odradek.connect.connectors.http_server import BUSY, HttpServer, Patience, Response, shown_url, tls_of, tls_problems, tls_stores
from odradek.connect.connectors.idempotency import IdempotencySettings, by_partition, key_header, positions_of
from odradek.connect.converters.json_text import json_bytes, with_quoted_floats
from odradek.connect.data.deletes import DELETE_REMEDY, RecentDeletes, is_delete_event, report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings
from odradek.connect.transforms.change_rows import ChangeRows, DecodingSettings, parsed_key
from odradek.net.default_tls import default_context
from odradek.net.renewing_tls import RenewingContext

if TYPE_CHECKING:
    from odradek.connect.plugin.row_target import RowTarget

LOW: Final = Importance.LOW
_FAILED: Final = BUSY | {408, *range(500, 600)}
# Only these statuses are about the content of a request. With any other one, every record could fail in the same way.
_REJECTED_CONTENT: Final = frozenset({400, 409, 413, 422})


@dataclass(frozen=True, kw_only=True)
class HttpSinkSettings(DecodingSettings, IdempotencySettings, TlsSettings):
    """The implemented settings."""

    http_url: str = setting("The URL to post to.")
    http_authorization_type: str = setting("How to authenticate.", default="none", one_of=("none", "static", "oauth2"))
    http_headers_authorization: Password | None = setting("The complete Authorization header, for static.", default=None)
    http_bearer_token: Password | None = setting("A token for the header Authorization: Bearer, in place of static.", default=None)
    http_headers_content_type: str | None = setting("The Content-Type header; application/json if unset.", default=None)
    http_headers_additional: tuple[str, ...] = setting("Additional headers, as name:value.", default=())
    http_timeout: int = setting("How long to wait for a response, in seconds.", default=30, minimum=1)
    behavior_on_null_values: str = setting(
        'What to do with a tombstone. delete posts {"op":"d","before":KEY,"after":null}, unless the delete event was just posted.',
        default="fail",
        one_of=("fail", "ignore", "delete"),
    )
    batching_enabled: bool = setting("Whether to send several records per request.", default=False)
    batch_max_size: int = setting("The maximum number of records per request.", default=500, minimum=1)
    batch_prefix: str = setting("The text before the first record of a batch.", default="")
    batch_separator: str = setting("The text between records.", default="\n")
    batch_suffix: str = setting("The text after the last record of a batch.", default="\n")
    max_retries: int = setting("How often to retry a request.", default=1, minimum=0)
    retry_backoff_ms: int = setting("The delay before the first retry; it doubles each time.", default=3_000, minimum=0)
    oauth2_access_token_url: str | None = setting("The token endpoint, for oauth2.", default=None)
    oauth2_client_id: str | None = setting("The client ID.", default=None)
    oauth2_client_secret: Password | None = setting("The client secret.", default=None)
    oauth2_client_authorization_mode: str = setting(
        "Send the client credentials in a header or in the form.", default="HEADER", one_of=("HEADER", "URL"), importance=LOW
    )
    oauth2_client_scope: str | None = setting("The scope to request.", default=None, importance=LOW)
    oauth2_response_token_property: str = setting("The field of the response that has the token.", default="access_token", importance=LOW)
    stores: Mapping[str, str] = tls_stores("http.")


class RefusedRequest(OdradekError):
    """The server rejected the request."""


@final
class HttpSink(SinkConnector[HttpSinkSettings]):
    """Posts strings and bytes unchanged, and other values as JSON."""

    aliases = ("io.aiven.kafka.connect.http.HttpSinkConnector",)
    keeps_rows = True
    ignored_settings: ClassVar[Mapping[str, str]] = {
        "kafka.retry.backoff.ms": "see retry.backoff.ms",
        "batch.buffering.enabled": "records are sent as they arrive",
        "decimal.format": "decimals are always JSON numbers",
        "oauth2.token.renew.on.status.codes": "the token is renewed on status 401",
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {
        "http.proxy.*": Unsupported("proxies are not implemented"),
        "http.ssl.trust.all.certs": Unsupported("use tls.mode=require", ("false",)),
        "oauth2.grant.type": Unsupported("the token request is fixed", ("client_credentials",)),
        "oauth2.request.grant.type.property": Unsupported("the token request is fixed", ("grant_type",)),
        "oauth2.request.client.id.property": Unsupported("the token request is fixed", ("client_id",)),
        "oauth2.request.client.secret.property": Unsupported("the token request is fixed", ("client_secret",)),
    }

    @classmethod
    async def validate(cls, settings: HttpSinkSettings) -> Mapping[str, str]:
        """Check the authorization settings, the URL and TLS."""
        needed: dict[str, dict[str, str | None]] = {
            "static": {"http.headers.authorization": settings.http_headers_authorization},
            "oauth2": {
                "oauth2.access.token.url": settings.oauth2_access_token_url,
                "oauth2.client.id": settings.oauth2_client_id,
                "oauth2.client.secret": settings.oauth2_client_secret,
            },
        }
        kind = settings.http_authorization_type.lower()
        problems = {name: f"http.authorization.type={kind} needs it" for name, one in needed.get(kind, {}).items() if not one}
        if urlsplit(settings.http_url).scheme not in ("http", "https"):
            problems["http.url"] = f"{shown_url(settings.http_url)} is not an HTTP URL, such as https://example.org/path"
        return problems | tls_problems(settings, settings.stores, [settings.http_url])

    @classmethod
    def row_target(cls, settings: HttpSinkSettings) -> RowTarget:
        """A copy is posted as arrays of upserts and deletes."""
        from odradek.connect.connectors.targets.webhook import WebhookTarget

        return WebhookTarget(settings)

    async def open(self) -> None:
        """Prepare the requests."""
        settings = self.settings
        # Parsed settings are trimmed, but a line break is a common separator.
        prefix, separator, suffix = (
            self.context.config.get(f"batch.{name}", parsed).encode()
            for name, parsed in (
                ("prefix", settings.batch_prefix),
                ("separator", settings.batch_separator),
                ("suffix", settings.batch_suffix),
            )
        )
        framing = Framing(prefix, separator, suffix, settings.batch_max_size) if settings.batching_enabled else Framing()
        self._rows = ChangeRows(is_enabled=settings.decode_debezium_types)
        self._deletes = RecentDeletes()
        self._writer = HttpWriter(settings, framing)
        self.positions = positions_of(settings, batch_size=framing.count_max)

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_writer"):
            await self._writer.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Post the records of each partition in order."""
        present = []
        for record in records:
            try:
                is_repeat = self._deletes.is_repeat(record)
                value = self._for_tombstone(record, is_repeat=is_repeat) if record.value is None else self._for_value(record)
                if value is not None:
                    present.append((record, body_of(value)))
            except DataError as error:
                await self.context.report(record, error)
        for encoded in by_partition(present, self.positions):
            await self._post(encoded)

    async def _post(self, encoded: Sequence[tuple[ConnectRecord, bytes]]) -> None:
        def headers_of(positions: range) -> Mapping[str, str]:
            return key_header(self.settings, self.positions, encoded[positions.start : positions.stop])

        async for positions, response in self._writer.write([body for _, body in encoded], headers_of):
            url = shown_url(self.settings.http_url)
            rejection = RefusedRequest(f"{url} rejected the request: HTTP status {response.status} {response.shown}")
            if response.status not in _REJECTED_CONTENT:
                raise ConnectError(str(rejection))
            for position in positions:
                await self.context.report(encoded[position][0], rejection)

    def _for_value(self, record: ConnectRecord) -> object:
        """A request has no record key, so a delete event without a former row gets the key as that row."""
        value = self._rows.value(record)
        if isinstance(value, dict) and is_delete_event(value) and value.get("before", ()) is None and record.key is not None:
            return value | {"before": self._rows.decoded(*parsed_key(record))}
        return value

    def _for_tombstone(self, record: ConnectRecord, *, is_repeat: bool) -> dict[str, object] | None:
        behavior = self.settings.behavior_on_null_values.lower()
        if behavior == "fail":
            raise DataError(
                "the value is null, and there is nothing to post; behavior.on.null.values=ignore skips it, and delete posts its key"
            )
        if is_repeat:
            return None
        if behavior == "ignore" or record.key is None:
            report_skipped_delete(record, DELETE_REMEDY)
            return None
        return {"op": "d", "before": self._rows.decoded(*parsed_key(record)), "after": None}


class Framing(NamedTuple):
    """How the parts of a request become its body, and how many parts and bytes it may have."""

    prefix: bytes = b""
    separator: bytes = b""
    suffix: bytes = b""
    count_max: int = 1
    bytes_max: int = sys.maxsize


@final
class HttpWriter:
    """Posts to the URL of the settings, for `http-sink` and for the copies of `CREATE SINK`. Its methods raise ServerUnreachable."""

    def __init__(self, settings: HttpSinkSettings, framing: Framing) -> None:
        self._framing = framing
        parts = urlsplit(settings.http_url)
        self._path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        tls = tls_of(settings, settings.stores, [settings.http_url])
        self._token = token_of(settings) if settings.http_authorization_type.lower() == "oauth2" else None
        headers = {"Content-Type": settings.http_headers_content_type or "application/json", **pairs_of(settings.http_headers_additional)}
        if settings.http_authorization_type.lower() == "static":
            headers["Authorization"] = str(settings.http_headers_authorization or "")
        if settings.http_bearer_token:
            headers["Authorization"] = f"Bearer {settings.http_bearer_token}"
        self._server = HttpServer(
            [f"{parts.scheme}://{parts.netloc}"],
            patience=Patience(read_s=settings.http_timeout, retries=settings.max_retries, pause_s=settings.retry_backoff_ms / 1_000),
            headers=headers,
            tls=tls,
            busy=_FAILED,
        )

    async def close(self) -> None:
        await self._server.close()
        if self._token is not None:
            await self._token.close()

    async def write(
        self, parts: Sequence[bytes], headers_of: Callable[[range], Mapping[str, str]] = lambda _: {}
    ) -> AsyncIterator[tuple[range, Response]]:
        """Post the parts in order, and yield the positions and the response of each rejected request. One that is too large is split."""
        framing = self._framing
        framing_bytes = len(framing.prefix + framing.suffix) + len(framing.separator) * framing.count_max
        unsent = list(request_ranges(parts, count_max=framing.count_max, size_max=framing.bytes_max - framing_bytes))[::-1]
        while unsent:
            positions = unsent.pop()
            response = await self.post(parts[positions.start : positions.stop], headers_of(positions))
            if response.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and len(positions) > 1:
                half = len(positions) // 2
                unsent += positions[half:], positions[:half]
            elif response.status >= 300:
                yield positions, response

    async def post(self, parts: Sequence[bytes], headers: Mapping[str, str] | None = None) -> Response:
        """Send one request."""
        body = self._framing.prefix + self._framing.separator.join(parts) + self._framing.suffix
        response = await self._server.ask("POST", self._path, body, headers=await self._with_token(headers or {}))
        if response.status == 401 and self._token is not None:
            self._token.forget()
            response = await self._server.ask("POST", self._path, body, headers=await self._with_token(headers or {}))
        return response

    async def _with_token(self, headers: Mapping[str, str]) -> Mapping[str, str]:
        return headers if self._token is None else {**headers, "Authorization": f"Bearer {await self._token.value()}"}


def body_of(value: object, *, is_json: bool = False) -> bytes:
    """Encode a value as JSON. Strings and bytes stay unchanged, unless `is_json` is set. Raises DataError."""
    if isinstance(value, str | bytes) and not is_json:
        try:
            return value.encode() if isinstance(value, str) else value
        except UnicodeEncodeError as error:
            raise DataError("a string has an unpaired surrogate, which UTF-8 cannot encode") from error
    try:
        return json_bytes(value)
    except DataError:
        return json_bytes(with_quoted_floats(value))


def pairs_of(texts: Sequence[str]) -> dict[str, str]:
    """Parse headers in the format `name:value`. The values of a repeated name are joined, as HTTP defines. Raises SettingError."""
    pairs = [[part.strip() for part in text.split(":", 1)] for text in texts]
    if any(len(pair) != 2 or not pair[0] for pair in pairs):
        raise SettingError("headers must have the format name:value,name:value")
    spellings: dict[str, str] = {}
    values: dict[str, list[str]] = {}
    for name, value in pairs:
        values.setdefault(spellings.setdefault(name.lower(), name), []).append(value)
    return {name: ("; " if name.lower() == "cookie" else ", ").join(parts) for name, parts in values.items()}


def token_of(settings: HttpSinkSettings) -> ClientToken:
    """Create the OAuth token source from the settings."""
    request = TokenRequest(
        url=settings.oauth2_access_token_url or "",
        client=settings.oauth2_client_id or "",
        secret=str(settings.oauth2_client_secret or ""),
        scope=settings.oauth2_client_scope,
        is_in_header=settings.oauth2_client_authorization_mode.upper() == "HEADER",
        token_property=settings.oauth2_response_token_property,
    )
    return ClientToken(request, tls=token_tls(settings.tls_ca_file))


def token_tls(ca_file: str | None) -> ssl.SSLContext | None:
    """The token endpoint is often another server with a public certificate, so it trusts the system's CAs as well as `ca_file`."""
    if not ca_file:
        return None

    def build() -> ssl.SSLContext:
        tls = default_context()
        tls.load_verify_locations(ca_file)
        return tls

    return RenewingContext(build, [ca_file])
