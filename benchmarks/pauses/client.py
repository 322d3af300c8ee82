"""The client that sends the large requests. Requests are dicts, and any unexpected error code fails the case."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Collection, Iterable
from functools import cache
from typing import Any

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load.request_frames import request_frame
from benchmarks.pauses.cluster import PASSWORD, USER
from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.response_errors import report_errors
from odradek.protocol.apis import response_header_version, response_type
from tests.support.polling import Deadline
from tests.system.generated_requests.messages import APIS, Labels, build

TIMEOUT_S = 240
RETRY_PAUSE_S = 0.2
# Other APIs use their newest version. Later versions of these are for brokers, or end a transaction with a new producer epoch.
VERSIONS = {"AddPartitionsToTxn": 3, "EndTxn": 4, "TxnOffsetCommit": 4}

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Rejected(NotMeasurable):
    """A response has an unexpected error."""


def _version(api: str) -> int:
    return VERSIONS.get(api, APIS[api].version_max)


def frame_of(api: str, request: dict) -> bytes:
    return request_frame(build(api, _version(api), request, Labels()), _version(api))


def _checked(api: str, data: bytes, expected: Collection[str] = ()) -> Any:
    key, version = APIS[api].key, _version(api)
    response, _ = response_type(key).decode(data, 4 + response_header_version(key, version), version)
    codes = set()
    report_errors(lambda _key, code, _topic: codes.add(code), key, response)
    if errors := {ErrorCode(code).name for code in codes}.difference(expected):
        raise Rejected(f"{api} failed with {', '.join(sorted(errors))}")
    return response


@cache
def _login_frames() -> dict[str, bytes]:
    requests = {
        "ApiVersions": {"client_software_name": "pauses", "client_software_version": "1"},
        "SaslHandshake": {"mechanism": "PLAIN"},
        "SaslAuthenticate": {"auth_bytes": f"\0{USER}\0{PASSWORD}".encode()},
    }
    return {api: frame_of(api, request) for api, request in requests.items()}


class Client:
    """A pool of connections to one listener. The names of the APIs that it uses are added to `sent`."""

    def __init__(self, port: int, sent: set[str], *, has_sasl: bool = True, tls: ssl.SSLContext | None = None) -> None:
        self._port = port
        self._sent = sent
        self._has_sasl = has_sasl
        self._tls = tls
        self._idle: list[Connection] = []
        self._writers: list[asyncio.StreamWriter] = []

    async def connect(self, count: int) -> None:
        """Open connections concurrently until `count` are idle."""
        self._idle += await asyncio.gather(*(self._open() for _ in range(count - len(self._idle))))

    async def _open(self) -> Connection:
        connection = await asyncio.open_connection("127.0.0.1", self._port, ssl=self._tls, ssl_handshake_timeout=self._tls and TIMEOUT_S)
        self._writers.append(connection[1])
        if self._has_sasl:
            for api, frame in _login_frames().items():
                data = await self._exchange(connection, api, frame)
            _checked("SaslAuthenticate", data)
        return connection

    async def _exchange(self, connection: Connection, api: str, frame: bytes, depth: int = 1) -> bytes:
        self._sent.add(api)
        reader, writer = connection
        writer.write(frame * depth)
        async with asyncio.timeout(TIMEOUT_S):
            for _ in range(depth):
                data = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        return data

    async def _send(self, api: str, frame: bytes, depth: int = 1) -> bytes:
        connection = self._idle.pop() if self._idle else await self._open()
        data = await self._exchange(connection, api, frame, depth)
        self._idle.append(connection)
        return data

    async def call(self, api: str, request: dict, expected: Collection[str] = ()) -> Any:
        return _checked(api, await self._send(api, frame_of(api, request)), expected)

    async def call_all(self, api: str, requests: Iterable[dict], expected: Collection[str] = ()) -> list[Any]:
        """Send the requests concurrently, each on its own connection."""
        frames = [frame_of(api, request) for request in requests]
        return [_checked(api, data, expected) for data in await asyncio.gather(*(self._send(api, frame) for frame in frames))]

    async def repeat(self, api: str, request: dict, *, connections: int = 1, depth: int = 1) -> None:
        """Pipeline `depth` copies of a request on each connection. Only one response is decoded."""
        frame = frame_of(api, request)
        _checked(api, (await asyncio.gather(*(self._send(api, frame, depth) for _ in range(connections))))[-1])

    async def call_until_accepted(self, api: str, request: dict) -> Any:
        """Retry while the cluster has not applied an earlier change yet."""
        deadline, frame = Deadline(TIMEOUT_S), frame_of(api, request)
        while True:
            try:
                return _checked(api, await self._send(api, frame))
            except Rejected:
                if not deadline.is_ahead:
                    raise
            await asyncio.sleep(RETRY_PAUSE_S)

    def close(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
