"""An HTTP client for the services next to a cluster: Connect, SQL, Streams instances and mirrors."""

from __future__ import annotations

import asyncio
import json
import re
import ssl
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final, NamedTuple, final
from urllib.parse import quote, unquote, urlsplit

import httpx

from odradek.config.redaction import redacted_text
from odradek.console.errors import Failure
from odradek.net.loopback import is_private
from odradek.net.server_choice import choose_server, split_urls

READ_TIMEOUT_S: Final = 5.0
CHANGE_TIMEOUT_S: Final = 90.0
CONNECT_TIMEOUT_S: Final = 3.0
RESPONSE_BYTES_MAX: Final = 32 << 20
_SAMPLE: Final = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
_LABEL: Final = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Metric(NamedTuple):
    name: str
    labels: dict[str, str]
    value: float


@final
class Service:
    """One service, at any of its `urls`. `authorization` is the signed-in user's header; without it, credentials in the URL apply."""

    def __init__(
        self, title: str, urls: str, client: httpx.AsyncClient, authorization: str | None, tls: ssl.SSLContext | None = None
    ) -> None:
        """`tls` is the context of `client`."""
        self.title = title
        self._urls = urls
        self._client = client
        self._authorization = authorization
        self._tls = tls
        first, *others = split_urls(urls)
        self._is_chosen = not others
        self._choosing = asyncio.Lock()
        self._use(first)

    def _use(self, url: str) -> None:
        parts = urlsplit(url)
        self.url = without_credentials(url)
        self._headers = {"Authorization": self._authorization} if self._authorization and is_private(url) else {}
        self._login = None if parts.username is None else (unquote(parts.username), unquote(parts.password or ""))

    async def call(
        self,
        method: str,
        *path: str,
        query: str = "",
        body: object = None,
        accepted: tuple[int, ...] = (),
        headers: Mapping[str, str] | None = None,
        is_quick: bool = False,
        is_slow: bool = False,
    ) -> Any:
        """Send a request and return its JSON response, or None if it is empty.

        `accepted` has error statuses to treat as success. `is_quick` applies the timeout of a GET request to another method,
        and `is_slow` that of a change to a GET request.
        """
        wait_s = READ_TIMEOUT_S if is_quick or (method == "GET" and not is_slow) else CHANGE_TIMEOUT_S
        async with self.open(method, *path, query=query, body=body, accepted=accepted, headers=headers, wait_s=wait_s) as response:
            data = await self._read(response)
        try:
            return json.loads(data) if data else None
        except ValueError:
            raise Failure(f"{self.title} did not return JSON", f"Check that {self.url} is its address.", status=502) from None

    async def metrics(self) -> list[Metric]:
        """Read the Prometheus metrics."""
        async with self.open("GET", "metrics") as response:
            return list(_metrics((await self._read(response)).decode(errors="replace")))

    @asynccontextmanager
    async def open(
        self,
        method: str,
        *path: str,
        query: str = "",
        body: object = None,
        accepted: tuple[int, ...] = (),
        headers: Mapping[str, str] | None = None,
        wait_s: float | None = READ_TIMEOUT_S,
    ) -> AsyncIterator[httpx.Response]:
        """Send a request and stream its response. `wait_s` limits each read. Raises Failure."""
        async with self._choosing:
            # Each page creates its own instance, and all its requests go to one server.
            if not self._is_chosen:
                self._use(await asyncio.to_thread(choose_server, self._urls, self._tls))
                self._is_chosen = True
        # Dots are escaped too, because HTTP clients resolve the segments `.` and `..`.
        target = "/".join([self.url, *(quote(part, safe="") if part.strip(".") else "%2E" * len(part) for part in path)])
        try:
            async with self._client.stream(
                method,
                target + (f"?{query}" if query else ""),
                json=body,
                headers={"Accept": "application/json, */*;q=0.5", **(headers or {}), **self._headers},
                auth=self._login,
                timeout=httpx.Timeout(wait_s, connect=CONNECT_TIMEOUT_S, pool=CONNECT_TIMEOUT_S),
            ) as response:
                if response.status_code >= 300 and response.status_code not in accepted:
                    raise self._rejection(response.status_code, await self._read(response))
                yield response
        except httpx.HTTPError as error:
            reason = "no response in time" if isinstance(error, httpx.TimeoutException) else str(error) or type(error).__name__
            raise Failure(f"{self.title} is not responding", f"{self.url}: {reason}", status=503) from error

    async def _read(self, response: httpx.Response) -> bytes:
        data = bytearray()
        async for chunk in response.aiter_bytes():
            data += chunk
            if len(data) > RESPONSE_BYTES_MAX:
                raise Failure(f"{self.title} returned more than {RESPONSE_BYTES_MAX >> 20} MiB", status=502)
        return bytes(data)

    def _rejection(self, status: int, data: bytes) -> Failure:
        try:
            message = str(json.loads(data)["message"]).partition("\nYou can also find")[0]
        except ValueError, KeyError, TypeError:
            message = data[:500].decode(errors="replace")
        message = redacted_text(message)
        if status in (401, 403):
            unsent = "" if is_private(self.url) else " The console forwards your credentials only over HTTPS or loopback."
            return Failure(f"{self.title} denied access", f"{message} [HTTP {status}]{unsent}", status=403)
        return Failure(f"{self.title} rejected the request", f"{message} [HTTP {status}]", status=status if 400 <= status < 500 else 502)


def without_credentials(url: str) -> str:
    parts = urlsplit(url)
    return parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl().rstrip("/")


def _unescaped(label: str) -> str:
    return re.sub(r"\\(.)", lambda found: "\n" if found[1] == "n" else found[1], label) if "\\" in label else label


def _metrics(text: str) -> Iterator[Metric]:
    for name, labels, value in _SAMPLE.findall(text):
        try:
            yield Metric(name, {label: _unescaped(text) for label, text in _LABEL.findall(labels)}, float(value))
        except ValueError:
            continue
