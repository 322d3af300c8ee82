"""The keys with which the servers of a service authenticate to each other. They depend on no users file and no password.

A server has a random key for each address that it calls, and publishes the key's hash in a topic next to the command topic. Only a
writer of that topic can therefore pass for a server. Reading it reveals no key, and a key is valid only at the address that it is sent to.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import secrets
from typing import Final, final

from odradek.client import NewTopic
from odradek.sql.runtime.server.cluster import Cluster
from odradek.streams.assignment.task_id import HostInfo

# A server publishes a key again when it is rejected, so the topic need not keep it.
_TOPIC_SETTINGS: Final = {"cleanup.policy": "delete", "retention.ms": "3600000", "segment.ms": "3600000"}
# Unknown keys cause at most one read, and rejections one write for each address, in this time.
_INTERVAL_S: Final = 0.5


@final
class PeerKeys:
    """The methods raise ClientError and TimeoutError."""

    def __init__(self, cluster: Cluster, endpoint: HostInfo) -> None:
        self.published_s: dict[HostInfo, float] = {}
        self._topic = cluster.settings.peer_topic
        self._cluster = cluster
        self._endpoint = endpoint
        self._secret = secrets.token_bytes(32)
        self._accepted: set[bytes | None] = set()
        self._reading, self._writing = asyncio.Lock(), asyncio.Lock()
        self._read_s = float("-inf")
        self._now_s = asyncio.get_running_loop().time

    def key_for(self, host: HostInfo) -> str:
        return hmac.digest(self._secret, str(host).encode(), "sha256").hex()

    async def publish(self, host: HostInfo) -> None:
        cluster = self._cluster
        async with self._writing:
            if self._now_s() - self.published_s.get(host, float("-inf")) < _INTERVAL_S:
                return
            if not await cluster.partitions([self._topic]):
                await cluster.create_topic(self._topic, NewTopic(1, await cluster.internal_replicas(), _TOPIC_SETTINGS))
            await cluster.producer.send(self._topic, _digest(host, self.key_for(host)), key=str(host).encode())
            self.published_s[host] = self._now_s()

    async def accepts(self, key: str) -> bool:
        digest, arrived_s = _digest(self._endpoint, key), self._now_s()
        if digest not in self._accepted:
            async with asyncio.timeout(self._cluster.timeout_s), self._reading:
                if digest not in self._accepted and self._read_s < arrived_s:
                    await asyncio.sleep(max(0, self._read_s + _INTERVAL_S - self._now_s()))
                    self._read_s = self._now_s()
                    self._accepted = {one.value for one in await self._cluster.all_records(self._topic)}
        return digest in self._accepted


def _digest(host: HostInfo, key: str) -> bytes:
    return hashlib.sha256(f"{host} {key}".encode()).hexdigest().encode()
