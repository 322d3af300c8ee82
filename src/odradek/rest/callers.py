"""Authenticates callers to Kafka, and keeps a bounded number of their clients open.

Everything that a request can reach belongs to its `Caller`, including consumer instances and cached schemas. A cluster without SASL has
one caller. Brokers keep a connection open after its password has changed, so `Callers.reauthenticate` tries new connections.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from typing import Final, Protocol, final

from odradek.base.cache_eviction import make_room
from odradek.base.error_codes import ErrorCode
from odradek.client import Admin, Consumer, Producer
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.requester import Deadline
from odradek.client.errors import BrokerError
from odradek.client.producer.failures import log_failure
from odradek.rest.errors import TOPIC_NOT_FOUND, RestError, rest_error
from odradek.rest.schemas import Schemas
from odradek.rest.settings import CONSUMERS, IDLE_MS, KAFKA_TIMEOUT_S, USER_CONSUMERS, USERS, ProxySettings
from odradek.security.client_identity import ANONYMOUS
from odradek.web.access.access import parse_authorization, unauthorized
from odradek.web.access.user_login import UserLogin, log_in
from odradek.web.kafka_credentials import (
    connector_as,
    credential_candidates,
)
from odradek.web.limits import RequestRate
from odradek.web.refusal import HttpRefusal

CALLER_IDLE_S: Final = 300
LOGINS_PER_SECOND: Final = 10
TOPIC_CACHE_S: Final = 5
TOPICS_CACHED_MAX: Final = 1_000
# Metadata does not distinguish a topic that is being auto-created from one that never will be.
CREATION_PAUSES_S: Final = (0.02, 0.05, 0.1, 0.3, 0.5, 1, 1)
CLOSE_S: Final = 2

# A user and a password, or no user and a token.
Login = tuple[str, str]


class Instance(Protocol):
    used_s: float
    lock: asyncio.Lock

    async def close(self) -> None: ...


@final
class Caller:
    def __init__(self, settings: ProxySettings, login: UserLogin | None, now_s: Callable[[], float]) -> None:
        self.settings, self.now_s, self.used_s = settings, now_s, now_s()
        self.login, self.principal = login, ANONYMOUS if login is None else login.principal
        self.connector = connector_as(None, settings.client) if login is None else login.connector
        self.schemas = Schemas(settings, login, now_s)
        # For the audit log: whether the login is still to be recorded, and when each address last had a request recorded.
        self.is_new = True
        self.audited_s: dict[tuple[str | None, str | None], float] = {}
        self.admin = Admin(settings.bootstrap, {"default.api.timeout.ms": KAFKA_TIMEOUT_S * 1_000}, connector=self.connector)
        self._producer = self.new_producer()
        self._is_producer_started = False
        self._starting_producer = asyncio.Lock()
        # By group and name.
        self.instances: dict[tuple[str, str], Instance] = {}
        self.requests = self.streams = 0
        self.closed = asyncio.Event()
        self.cluster_id: str | None = None
        self._partition_counts: dict[str, tuple[int, float]] = {}

    async def producer(self) -> Producer:
        """Start the producer on first use. Its request for a producer id is a denied write for a user who may only read."""
        async with self._starting_producer:
            if self.closed.is_set():
                raise RestError(503, "the user's connections were closed; no record was written")
            if not self._is_producer_started:
                await self._producer.start()
                self._is_producer_started = True
        return self._producer

    def new_producer(self) -> Producer:
        return Producer(self.settings.bootstrap, self.settings.producer, connector=self.connector, on_failure=log_failure)

    def new_consumer(self, settings: dict[str, str]) -> Consumer:
        return Consumer(self.settings.bootstrap, self.settings.consumer | settings, connector=self.connector)

    async def topic(self, name: str, *, may_create: bool = False) -> TopicDescription:
        pauses = iter(CREATION_PAUSES_S if may_create else ())
        while True:
            topic = (await self.admin.requester.cluster([name], Deadline.after(KAFKA_TIMEOUT_S), may_create=may_create)).topics[name]
            if topic.error_code == ErrorCode.NONE:
                return topic
            error = BrokerError(topic.error_code)
            if not error.retriable or (pause_s := next(pauses, None)) is None:
                code = rest_error(error).code
                raise RestError(code, f"Topic {name} not found." if code == TOPIC_NOT_FOUND else f"topic {name}: {error}")
            await asyncio.sleep(pause_s)

    async def writable_partitions(self, name: str, *, is_fresh: bool = False) -> int:
        """The partition count of a topic to produce to, which the broker may auto-create."""
        count, until_s = self._partition_counts.get(name, (0, 0.0))
        if is_fresh or self.now_s() >= until_s:
            may_create = self.settings.producer.get("allow.auto.create.topics", "").strip().lower() != "false"
            count = len((await self.topic(name, may_create=may_create)).partitions)
            make_room(self._partition_counts, TOPICS_CACHED_MAX)
            self._partition_counts[name] = count, self.now_s() + TOPIC_CACHE_S
        return count

    async def close(self) -> None:
        self.closed.set()
        instances, self.instances = self.instances, {}
        await asyncio.gather(*(one.close() for one in instances.values()), self._producer.close(timeout_s=CLOSE_S))
        await self.admin.close()
        self.schemas.close()


@final
class Callers:
    def __init__(self, settings: ProxySettings, now_s: Callable[[], float] = time.monotonic) -> None:
        self.settings, self.now_s = settings, now_s
        self.open: dict[Login | None, Caller] = {}
        # Records by result, for the metrics.
        self.records = Counter(dict.fromkeys(("written", "failed", "unknown", "delivered"), 0))
        self._opening: dict[Login | None, asyncio.Task[None]] = {}
        self._login_rate = RequestRate(LOGINS_PER_SECOND, burst_s=10)

    async def authenticate(self, authorization: str, address: str) -> Caller:
        """Raises HttpRefusal."""
        login = parse_authorization(authorization) if self.settings.has_sasl else None
        if self.settings.has_sasl and (login is None or not login[1]):
            raise unauthorized("send your Kafka user and password with Basic authentication, or an OAuth token with Bearer")
        if (caller := self.open.get(login)) is not None and caller.login is not None:
            await caller.login.require()
        while (caller := self.open.get(login)) is None:
            if login not in self._opening:
                if self._login_rate.wait_s(address, self.now_s()):
                    raise HttpRefusal(429, "too many authentication attempts from this address; retry in a second")
                self._opening[login] = asyncio.create_task(self._open(login))
            await asyncio.shield(self._opening[login])
        caller.used_s = self.now_s()
        return caller

    async def _open(self, login: Login | None) -> None:
        try:
            client, addresses = self.settings.client, self.settings.addresses
            accepted = None if login is None else await log_in(credential_candidates(*login, client), client, addresses)
            caller = Caller(self.settings, accepted, self.now_s)
            while len(self.open) >= self.settings[USERS]:
                if not (idle := self._idle()):
                    raise HttpRefusal(429, f"{len(self.open)} users are active ({USERS.name}); retry later")
                await self.open.pop(min(idle, key=idle.__getitem__)).close()
            await caller.admin.start()
            self.open[login] = caller
        finally:
            del self._opening[login]

    def check_consumer_limit(self, caller: Caller) -> None:
        own = sum(len(one.instances) + one.streams for one in self.open.values() if one.principal == caller.principal)
        if sum(len(one.instances) + one.streams for one in self.open.values()) >= self.settings[CONSUMERS]:
            limit = CONSUMERS
        elif self.settings.has_sasl and own >= self.settings[USER_CONSUMERS]:
            limit = USER_CONSUMERS
        else:
            return
        raise RestError(429, f"{self.settings[limit]} consumers and event streams are open ({limit.name}); close one, or retry later")

    def _idle(self) -> dict[Login | None, float]:
        return {login: one.used_s for login, one in self.open.items() if not one.requests and not one.instances}

    async def expire(self) -> None:
        now_s = self.now_s()
        closing = [self.open.pop(login).close() for login, used_s in self._idle().items() if now_s - used_s > CALLER_IDLE_S]
        for caller in self.open.values():
            for key, one in list(caller.instances.items()):
                if not one.lock.locked() and now_s - one.used_s > self.settings[IDLE_MS] / 1_000:
                    closing.append(caller.instances.pop(key).close())
        await asyncio.gather(*closing)

    async def reauthenticate(self) -> None:
        async def check(key: Login | None, caller: Caller, login: UserLogin) -> None:
            await login.confirm(one.address for one in map(caller.admin.broker, caller.admin.requester.pool.node_ids) if one)
            if login.is_revoked and self.open.get(key) is caller:
                await self.open.pop(key).close()

        await asyncio.gather(*(check(key, one, one.login) for key, one in self.open.items() if one.login is not None))
