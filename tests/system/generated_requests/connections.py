"""The connections of one sequence to one cluster."""

import asyncio
from collections import defaultdict

from odradek.protocol.apis import response_header_version, response_type
from odradek.protocol.headers import RequestHeader, encode_request_header
from tests.system.generated_requests.messages import APIS, Fields, Labels, build, errors_in, normalize

USER, PASSWORD = "alice", "alice-secret"
RESPONSE_SECONDS_MAX = 60
# Whether a request meets these errors depends on timing, so it is retried as any client would.
TRANSIENT_ERRORS = {"COORDINATOR_LOAD_IN_PROGRESS", "CONCURRENT_TRANSACTIONS"}
RETRY_PAUSES_S = (0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 4, 0)


class Client:
    """Concurrent requests use separate connections. A lost connection and a missing response are reported as error codes."""

    def __init__(self, cluster):
        self.cluster = cluster
        self._labels = Labels()
        self._idle = defaultdict(list)

    async def call(self, api, request, node=None, version=None, listener="PLAINTEXT"):
        port = self.cluster.ports[node or self.cluster.live[0]][listener]
        for pause in RETRY_PAUSES_S:
            response = await self._call_once(api, request, APIS[api].version_max if version is None else version, port, listener)
            if TRANSIENT_ERRORS.isdisjoint(errors_in(response)):
                break
            await asyncio.sleep(pause)
        return response

    async def _call_once(self, api, request, version, port, listener):
        idle, connection = self._idle[port], None
        while idle and (idle[-1][0].at_eof() or idle[-1][0].exception()):
            idle.pop()[1].close()
        try:
            async with asyncio.timeout(RESPONSE_SECONDS_MAX):
                is_new = not idle
                connection = await asyncio.open_connection("127.0.0.1", port) if is_new else idle.pop()
                if is_new and listener == "USERS":
                    await self._exchange(connection, "SaslHandshake", {"mechanism": "PLAIN"}, 1)
                    await self._exchange(connection, "SaslAuthenticate", {"auth_bytes": f"\0{USER}\0{PASSWORD}".encode()}, 2)
                response = await self._exchange(connection, api, request, version)
            idle.append(connection)
            connection = None
            return response
        except TimeoutError:
            return Fields(error_code="NO_RESPONSE")
        except ConnectionError, asyncio.IncompleteReadError:
            return Fields(error_code="DISCONNECTED")
        finally:
            if connection is not None:
                connection[1].close()

    async def _exchange(self, connection, api, request, version):
        (reader, writer), key, frame = connection, APIS[api].key, bytearray()
        encode_request_header(frame, RequestHeader(key, version, 1, "generated"))
        build(api, version, request, self._labels).encode(frame, version)
        writer.write(len(frame).to_bytes(4) + frame)
        data = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        response, _ = response_type(key).decode(data, 4 + response_header_version(key, version), version)
        return normalize(api, version, response, self._labels)

    def close(self):
        for connections in self._idle.values():
            for _, writer in connections:
                writer.close()
        self._idle.clear()
