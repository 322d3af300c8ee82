"""Sends records to an HTTP API, with the configuration of `io.confluent.connect.http.HttpSinkConnector`.

Consecutive records with the same URL share a request, up to `batch.max.size`. A request that is repeated, also after a crash, has the
same `Idempotency-Key` header.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import batched, groupby
from typing import ClassVar, Final, final
from urllib.parse import quote, urlsplit

from odradek.base.errors import SettingError
from odradek.connect.connectors.http_login import ClientToken, TokenRequest
from odradek.connect.connectors.http_reporter import Reporter, ReporterSettings
from odradek.connect.connectors.http_server import (
    BUSY,
    HttpServer,
    Patience,
    ServerUnreachable,
    shown_url,
    tls_of,
    tls_problems,
    tls_stores,
)
from odradek.connect.connectors.http_sink import RefusedRequest, body_of, pairs_of, token_tls
from odradek.connect.connectors.idempotency import IdempotencySettings, by_partition, key_header, positions_of
from odradek.connect.data.deletes import DELETE_REMEDY, RecentDeletes, report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings
from odradek.connect.transforms.change_rows import ChangeRows, DecodingSettings

log = logging.getLogger("odradek.connect")

_STATUS_END: Final = 600
# Every record would fail in the same way: there is no response, the server is unavailable, or it rejects the credentials.
_SERVER_FAILURES: Final = BUSY | {None, 401, 403}
_PLACEHOLDER: Final = re.compile(r"\$\{(topic|key)\}")


@dataclass(frozen=True, kw_only=True)
class ConfluentHttpSettings(DecodingSettings, IdempotencySettings, ReporterSettings, TlsSettings):
    """The implemented settings."""

    http_api_url: str = setting("The URL. ${topic} and ${key} in its path or query are replaced, percent-encoded.")
    request_method: str = setting("The HTTP method.", default="POST", one_of=("POST", "PUT", "PATCH"))
    request_body_format: str = setting("string sends text as it is; json encodes each value.", default="string", one_of=("string", "json"))
    headers: str = setting("Request headers, as name:value, separated by header.separator.", default="")
    header_separator: str = setting("The separator in headers.", default="|")
    batch_max_size: int = setting("The maximum number of records per request.", default=1, minimum=1)
    batch_json_as_array: bool = setting("Whether a JSON request with one record is an array too.", default=True)
    batch_prefix: str = setting("The text before the first record, in the string format.", default="")
    batch_separator: str = setting("The text between records, in the string format.", default=",")
    batch_suffix: str = setting("The text after the last record, in the string format.", default="")
    behavior_on_null_values: str | None = setting(
        "What a tombstone does; delete sends a DELETE request. The default is delete if the URL has ${key}. Otherwise a tombstone fails, "
        "unless it follows its delete event.",
        default=None,
        one_of=("ignore", "log", "delete", "fail"),
    )
    behavior_on_error: str = setting(
        "What a failed request does. With fail, errors.tolerance applies if the server rejects the record.",
        default="fail",
        one_of=("fail", "log", "ignore"),
    )
    max_retries: int = setting("How often to retry a request.", default=10, minimum=0)
    retry_backoff_ms: int = setting("The delay before the first retry; it doubles each time.", default=3_000, minimum=0)
    retry_on_status_codes: tuple[str, ...] = setting("The status codes to retry, as 404, 500-504 or 400-.", default=("400-",))
    http_connect_timeout_ms: int = setting("How long to wait for a connection.", default=30_000, minimum=1)
    http_request_timeout_ms: int = setting("How long to wait for a response.", default=30_000, minimum=1)
    http_proxy_host: str = setting("The host of an HTTP proxy.", default="")
    http_proxy_port: int = setting("The port of the proxy.", default=80, minimum=1, maximum=65_535)
    auth_type: str = setting("How to authenticate.", default="NONE", one_of=("NONE", "BASIC", "OAUTH2"))
    connection_user: str = setting("The user, for BASIC.", default="")
    connection_password: Password | None = setting("The password, for BASIC.", default=None)
    oauth2_token_url: str = setting("The token endpoint, for OAUTH2.", default="")
    oauth2_client_id: str = setting("The client ID.", default="")
    oauth2_client_secret: Password | None = setting("The client secret.", default=None)
    oauth2_client_auth_mode: str = setting("Send the credentials in a header or in the form.", default="header", one_of=("header", "url"))
    oauth2_client_scope: str = setting("The scope to request.", default="any")
    oauth2_token_property: str = setting("The field of the response that has the token.", default="access_token")
    stores: Mapping[str, str] = tls_stores("https.")


@final
class ConfluentHttpSink(SinkConnector[ConfluentHttpSettings]):
    """Delivery is at least once."""

    aliases = ("io.confluent.connect.http.HttpSinkConnector",)
    keeps_rows = True
    ignored_settings: ClassVar[Mapping[str, str]] = {
        "ssl.enabled": "the URL decides whether TLS is used",
        **each("reporter.result.topic.key.format* reporter.error.topic.key.format*", "reports have no key"),
        "report.errors.as": "an error is always reported as a string",
        "retry.backoff.policy": "the delay is always exponential with jitter",
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {
        **each("regex.patterns regex.replacements regex.separator", Unsupported("request bodies are not rewritten")),
        "batch.key.pattern": Unsupported("records share a request if they share a URL"),
        **each("http.proxy.user http.proxy.password", Unsupported("proxy authentication is not implemented")),
        **each("oauth2.jwt.* oauth2.client.headers oauth2.client.header.separator", Unsupported("the token request is fixed", ("false",))),
        "sensitive.headers": Unsupported("put them in headers, through a config provider"),
    }

    @classmethod
    async def validate(cls, settings: ConfluentHttpSettings) -> Mapping[str, str]:
        """Check the URL, the headers, the status codes, authentication and TLS."""
        problems = tls_problems(settings, settings.stores, [settings.http_api_url])
        parts = urlsplit(settings.http_api_url)
        if parts.scheme not in ("http", "https") or "${" in parts.netloc or "${" in _PLACEHOLDER.sub("", settings.http_api_url):
            problems["http.api.url"] = "http.api.url must be an HTTP URL; only ${topic} and ${key} are replaced, after the host"
        for name, check in (("headers", _headers), ("retry.on.status.codes", _retried_statuses)):
            try:
                check(settings)
            except SettingError as error:
                problems[name] = str(error)
        needed = {
            "BASIC": {"connection.user": settings.connection_user},
            "OAUTH2": {"oauth2.token.url": settings.oauth2_token_url, "oauth2.client.id": settings.oauth2_client_id},
        }.get(settings.auth_type.upper(), {})
        return problems | {name: f"auth.type={settings.auth_type} needs {name}" for name, text in needed.items() if not text}

    async def open(self) -> None:
        """Prepare the requests."""
        settings, parts = self.settings, urlsplit(self.settings.http_api_url)
        self._path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        self._rows = ChangeRows(is_enabled=settings.decode_debezium_types)
        self._deletes = RecentDeletes()
        self.positions = positions_of(settings, batch_size=settings.batch_max_size)
        self._reporter = Reporter(settings, self.context.connector)
        self._token = _token_of(settings) if settings.auth_type.upper() == "OAUTH2" else None
        self._server = HttpServer(
            [f"{parts.scheme}://{parts.netloc}"],
            patience=Patience(
                connect_s=settings.http_connect_timeout_ms / 1_000, read_s=settings.http_request_timeout_ms / 1_000,
                retries=settings.max_retries, pause_s=settings.retry_backoff_ms / 1_000,
            ),
            headers=_headers(settings),
            login=(settings.connection_user, str.__str__(settings.connection_password or ""))
            if settings.auth_type.upper() == "BASIC"
            else None,
            tls=tls_of(settings, settings.stores, [settings.http_api_url]),
            proxy=f"http://{settings.http_proxy_host}:{settings.http_proxy_port}" if settings.http_proxy_host else None,
            # An expired token needs a new one, not a retry.
            busy=_retried_statuses(settings) - ({401} if self._token else set()),
        )  # fmt: skip

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_server"):
            for one in (self._server, self._token, self._reporter):
                if one is not None:
                    await one.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Send the records of each partition in order."""
        requests, is_json = [], self.settings.request_body_format.lower() == "json"
        for record in records:
            try:
                if (target := self._target(record)) is not None:
                    requests.append((record, (target, body_of(self._rows.value(record), is_json=is_json))))
            except DataError as error:
                await self.context.report(record, error)
        for ordered in by_partition(requests, self.positions):
            for (method, path), group in groupby(ordered, key=lambda request: request[1][0]):
                encoded = [(record, body) for record, (_, body) in group]
                for batch in batched(encoded, self.settings.batch_max_size, strict=False):
                    await self._send(method, path, batch)

    def _null_behavior(self, *, is_repeat: bool) -> str:
        if self.settings.behavior_on_null_values is not None:
            return self.settings.behavior_on_null_values.lower()
        if "${key}" in self._path:
            return "delete"
        return "ignore" if is_repeat else "fail"

    def _target(self, record: ConnectRecord) -> tuple[str, str] | None:
        """The method and the path; None for a tombstone that is skipped."""
        method = self.settings.request_method.upper()
        is_repeat = self._deletes.is_repeat(record)
        if record.value is None:
            behavior = self._null_behavior(is_repeat=is_repeat)
            if behavior == "fail":
                raise DataError("the value is null; behavior.on.null.values=ignore skips it, and delete needs ${key} in http.api.url")
            if behavior == "log":
                log.info("a tombstone was skipped", extra={"topic": record.topic, "offset": record.offset})
            if not is_repeat and (behavior != "delete" or "${key}" not in self._path):
                report_skipped_delete(record, f"{DELETE_REMEDY} A DELETE request needs ${{key}} in http.api.url.")
            if behavior != "delete":
                return None
            method = "DELETE"
        key = b"" if record.key is None else body_of(record.key)
        # These keys would address the collection or its parent instead of one resource.
        if "${key}" in self._path and key in (b"", b".", b".."):
            raise DataError("http.api.url has ${key}, but the record's key is null, empty, `.` or `..`")
        return method, _PLACEHOLDER.sub(lambda found: quote(key if found[1] == "key" else record.topic.encode(), safe=""), self._path)

    async def _send(self, method: str, path: str, encoded: Sequence[tuple[ConnectRecord, bytes]]) -> None:
        batch = [record for record, _ in encoded]
        body = None if method == "DELETE" else self._body([part for _, part in encoded])
        key = key_header(self.settings, self.positions, encoded)
        status: int | None
        try:
            response = await self._server.ask(method, path, body, headers=key | await self._authorization())
            if response.status == 401 and self._token is not None:
                self._token.forget()
                response = await self._server.ask(method, path, body, headers=key | await self._authorization())
            if response.status < 300:
                await self._reporter.report(batch, response.content.decode(errors="replace"), is_error=False)
                return
            reason = f"{shown_url(self.settings.http_api_url)} rejected the request: HTTP status {response.status} {response.shown}"
            status = response.status
        except ServerUnreachable as error:
            reason, status = str(error), error.status
        await self._reporter.report(batch, reason, is_error=True)
        behavior = self.settings.behavior_on_error.lower()
        if behavior == "log":
            log.warning("a record was skipped", extra={"topic": batch[0].topic, "offset": batch[0].offset, "reason": reason})
        if behavior == "fail":
            if status in _SERVER_FAILURES:
                raise ConnectError(reason)
            for record in batch:
                await self.context.report(record, RefusedRequest(reason))

    async def _authorization(self) -> dict[str, str]:
        return {} if self._token is None else {"Authorization": f"Bearer {await self._token.value()}"}

    def _body(self, parts: Sequence[bytes]) -> bytes:
        settings = self.settings
        if settings.request_body_format.lower() == "json":
            return b"[%b]" % b",".join(parts) if settings.batch_json_as_array or len(parts) > 1 else parts[0]
        return settings.batch_prefix.encode() + settings.batch_separator.encode().join(parts) + settings.batch_suffix.encode()


def _headers(settings: ConfluentHttpSettings) -> dict[str, str]:
    given = pairs_of([one for one in settings.headers.split(settings.header_separator or "|") if one.strip()])
    content_type = "application/json" if settings.request_body_format.lower() == "json" else "text/plain; charset=utf-8"
    return {"content-type": content_type} | {name.lower(): text for name, text in given.items()}


def _retried_statuses(settings: ConfluentHttpSettings) -> frozenset[int]:
    statuses: set[int] = set()
    for text in settings.retry_on_status_codes:
        if (found := re.fullmatch(r"([3-5]\d\d)(?:(-)([3-5]\d\d)?)?", text)) is None:
            raise SettingError(f"retry.on.status.codes has {text}, but needs codes from 300 on, as in 404, 500-504 or 400-")
        statuses.update(range(int(found[1]), _STATUS_END if found[2] and not found[3] else int(found[3] or found[1]) + 1))
    return frozenset(statuses)


def _token_of(settings: ConfluentHttpSettings) -> ClientToken:
    request = TokenRequest(
        url=settings.oauth2_token_url, client=settings.oauth2_client_id, secret=str.__str__(settings.oauth2_client_secret or ""),
        scope=settings.oauth2_client_scope, is_in_header=settings.oauth2_client_auth_mode.lower() == "header",
        token_property=settings.oauth2_token_property,
    )  # fmt: skip
    return ClientToken(request, tls=token_tls(settings.tls_ca_file))
