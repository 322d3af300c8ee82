"""Checks that the leader serves this registry's topic before a write is forwarded to it.

A leader that names its topic in the election needs no further check. Any other leader (Confluent's registry, Karapace, an earlier release)
is probed: this registry writes a marker with a random name to its own topic, requests the marker from the leader, and deletes it again.
"""

from __future__ import annotations

import asyncio
import secrets
import ssl
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from http.client import HTTPException
from typing import Final, final

from odradek.registry.core.election import Assignment
from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.subject_config import SubjectConfig
from odradek.registry.core.topic_records import TENANT, ContextKey, TopicRecord, config_record
from odradek.schema.compatibility import CompatibilityLevel
from odradek.web.exchange import exchanged

# The leader has this long to read the marker.
PROBE_S: Final = 3.0
# After a failed probe, writes are rejected for this long without another probe.
RETRY_S: Final = 10.0
_POLL_S: Final = 0.1


@final
class LeaderTopic:
    """`write` appends records to this registry's topic."""

    def __init__(self, topic: str, write: Callable[[Sequence[TopicRecord]], Awaitable[None]], tls: ssl.SSLContext | None) -> None:
        self.topic = topic
        self._write = write
        self._tls = tls
        self._probing = asyncio.Lock()
        # Results are kept by member id, which no other process can have.
        self._confirmed: str | None = None
        self._failed: tuple[str | None, float] = (None, 0.0)

    async def require_same(self, elected: Assignment, authorization: str | None) -> None:
        """Raises Refusal unless the leader serves this registry's topic. A probe uses the client's `authorization` header."""
        leader = elected.leader
        assert leader is not None
        if leader.topic == self.topic or (leader.topic is None and await self._is_confirmed(elected.leader_id, leader.url, authorization)):
            return
        raise Refusal(
            Code.LEADER_UNKNOWN,
            f"Leader not known: the elected leader {leader.url} does not serve the topic {self.topic}. "
            "Give the registries of each topic their own --group-id (schema.registry.group.id)",
        )

    async def _is_confirmed(self, member_id: str | None, url: str, authorization: str | None) -> bool:
        now_s = asyncio.get_running_loop().time
        async with self._probing:
            if member_id is not None and member_id == self._confirmed:
                return True
            if member_id == self._failed[0] and now_s() < self._failed[1]:
                return False
            if await self._probe(url, authorization):
                self._confirmed = member_id
                return True
            self._failed = member_id, now_s() + RETRY_S
            return False

    async def _probe(self, url: str, authorization: str | None) -> bool:
        name = f"odradek-probe-{secrets.token_hex(8)}"
        config = config_record(name, SubjectConfig.read({"compatibilityLevel": CompatibilityLevel.NONE.value}))
        status = await self._status_of(config, url, f"/config/{name}?defaultToGlobal=false", b"NONE", authorization)
        if status == HTTPStatus.FORBIDDEN:
            # The user may read only some subjects. Any user may list contexts, but Karapace does not know their records.
            context = TopicRecord(ContextKey(f".{name}"), {"tenant": TENANT, "context": f".{name}"})
            status = await self._status_of(context, url, f"/contexts?contextPrefix=.{name}", name.encode(), authorization)
        if status not in (HTTPStatus.OK, HTTPStatus.NOT_FOUND):
            raise Refusal(Code.FORWARDING_FAILED, f"Error while checking the topic of the leader at {url}: HTTP {status}")
        return status == HTTPStatus.OK

    async def _status_of(self, marker: TopicRecord, url: str, target: str, expected: bytes, authorization: str | None) -> int:
        """200 if the leader returns the marker in time, 404 if it does not, or the status of its error."""
        headers = {} if authorization is None else {"authorization": authorization}
        try:
            await self._write([marker])
            for _ in range(round(PROBE_S / _POLL_S)):
                reply = await exchanged(url, "GET", target, b"", headers, timeout_s=PROBE_S, tls=self._tls)
                if reply.status != HTTPStatus.NOT_FOUND and (reply.status != HTTPStatus.OK or expected in reply.body):
                    return reply.status
                await asyncio.sleep(_POLL_S)
        except (OSError, HTTPException) as error:
            raise Refusal(Code.FORWARDING_FAILED, f"Error while forwarding the request to the leader at {url}: {error}") from error
        finally:
            await self._write([TopicRecord(marker.key, None)])
        return HTTPStatus.NOT_FOUND
