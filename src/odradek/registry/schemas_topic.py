"""The `_schemas` topic. It is created or checked at startup and replayed into the state. A write completes once it is read back."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, StartRefused
from odradek.base.identifiers import TopicPartition
from odradek.base.restored_history import first_schema_id
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError, ClientError
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.registry.core.election import identity_in
from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.registration import lost_versions, records_of
from odradek.registry.core.state import State
from odradek.registry.core.topic_records import NoopKey, TopicRecord, UnreadableRecord
from odradek.services.core.progress import PartPositions
from odradek.services.group_access import GroupAccess, group_access
from odradek.services.health import ServiceHealth
from odradek.services.state_replicas import REPLICAS_CHECK_S, StateReplicas
from odradek.services.state_topics import READING, REPLICAS_WANTED, WRITING, StateTopics, TopicPlan, prepared
from odradek.web.periodic import repeating

log = logging.getLogger("odradek.registry")

TOPIC_DEFAULT: Final = "_schemas"
# The client name by which brokers identify registry connections.
NAME: Final = "odradek-registry"
_CATCH_UP_S: Final = 5.0
_RELOADS_S: Final = Backoff(0.5, 10.0)
# A no-op record, written only to learn its offset.
_END: Final = TopicRecord(NoopKey(), None)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TopicSettings:
    """The cluster connection. `client` holds Kafka client settings, such as those for security."""

    bootstrap: str
    topic: str = TOPIC_DEFAULT
    client: Mapping[str, str] = field(default_factory=dict)
    write_timeout_s: float = 30.0
    start_timeout_s: float = 60.0


@final
class SchemasTopic:
    """An async context manager. On entry, the state has caught up with the topic."""

    def __init__(self, settings: TopicSettings, state: State, *, is_passive: bool = False) -> None:
        """A passive registry only reads. Its topic may not exist yet."""
        self._is_passive = is_passive
        self._settings = settings
        self._state = state
        # Records are replayed into a separate state during a reload, so that requests never see a partial one.
        self._replayed = state
        self.cluster_id = ""

    async def __aenter__(self) -> SchemasTopic:
        async with AsyncExitStack() as stack:
            self._admin = AdminClient(await stack.enter_async_context(self._requester()), self._settings.start_timeout_s)
            self.cluster_id = (await self._admin.describe_cluster()).cluster_id
            self._reader = await stack.enter_async_context(AsyncExitStack())
            self._topics = await self._load()
            self.health = ServiceHealth("registry", self._admin.requester, self._positions, other_problems=self._problems)
            await stack.enter_async_context(self.health)
            if not self._is_passive:
                replicas = StateReplicas(self._admin, {self._settings.topic: REPLICAS_WANTED})
                await stack.enter_async_context(repeating(replicas.complete, REPLICAS_CHECK_S))
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    @property
    def admin(self) -> AdminClient:
        return self._admin

    async def _load(self) -> StateTopics:
        """Replay the whole topic with new clients."""
        settings = self._settings
        if not self._is_passive:
            await prepared(self._admin, TopicPlan(name=settings.topic, partitions=1), holds="schemas", log=log)
        topics = StateTopics(
            Producer(settings.bootstrap, {**self._given(PRODUCER_SETTINGS), **WRITING}, on_failure=log_failure),
            Consumer(settings.bootstrap, {**self._given(CONSUMER_SETTINGS), **READING}),
            [TopicPartition(settings.topic, 0)],
            self._apply,
            on_unreadable=self._warn,
        )
        await self._reader.enter_async_context(topics)
        try:
            # Reading a long topic can take longer than the write timeout.
            async with asyncio.timeout(settings.start_timeout_s):
                await (self._read_copy(topics) if self._is_passive else self._append(topics, [_END]))
        except TimeoutError as error:
            raise StartRefused(f"the topic {settings.topic} was not read within {settings.start_timeout_s:g} s") from error
        # An empty topic may have been created after a restore, which then shows only in the epochs of other topics.
        described = (await self._admin.describe_topics([settings.topic] if any(self._replayed.subjects()) else None)).topics
        epochs = (one.leader_epoch for topic in described.values() for one in topic.partitions.values())
        self._replayed.first_new_id = max(map(first_schema_id, epochs), default=1)
        return topics

    async def _read_copy(self, topics: StateTopics) -> None:
        """The reader continues in the background if the standby has not copied the topic yet."""
        with suppress(BrokerError):
            await topics.catch_up()

    # Restores

    async def run(self, decided: Callable[[], Awaitable[None]]) -> None:
        """Reload the state whenever the topic is rewound or replaced. `decided` waits for the change in progress to finish."""
        while True:
            divergence = await self._topics.diverged()
            log.warning("the schemas topic was rewound or replaced; reloading it", extra={"reason": str(divergence)})
            for delay_s in _RELOADS_S.delays():
                try:
                    await self._reload(decided, keeps_ids=not divergence.is_replaced and not self._is_passive)
                    break
                except (ClientError, StartRefused) as error:
                    self._warn(error)
                    await asyncio.sleep(delay_s)

    async def _reload(self, decided: Callable[[], Awaitable[None]], *, keeps_ids: bool) -> None:
        await self._reader.aclose()
        self._replayed = State()
        topics = await self._load()
        for version in list(lost_versions(self._state, self._replayed)) if keeps_ids else ():
            await self._append(topics, list(records_of(self._replayed, version)))
            log.warning(
                "a lost schema was kept as a soft-deleted version",
                extra={
                    "subject": version.subject,
                    "id": version.id,
                    "help": "it was registered after the backup, and its id still resolves; register it again to make it a current version",
                },
            )
        # A change that was decided on the old state must fail on the old topic.
        await decided()
        self._state.replace_with(self._replayed)
        self._topics, self._replayed = topics, self._state

    async def _positions(self) -> PartPositions:
        return {"the reader of the schemas topic": self._topics.positions()}

    def _problems(self) -> list[str]:
        return [] if self._topics.divergence is None else [f"the schemas are being reloaded: {self._topics.divergence}"]

    # Writing

    async def write(self, records: Sequence[TopicRecord]) -> None:
        """Append records and wait until the state reflects them.

        Raises:
            Refusal: the write failed or timed out.
        """
        try:
            async with asyncio.timeout(self._settings.write_timeout_s):
                await self._append(self._topics, records)
        except TimeoutError:
            raise Refusal(
                Code.TIMED_OUT, "the write to the Kafka store timed out; repeat the request to find out whether it was stored"
            ) from None
        except Misuse as error:  # the producer's limit, max.request.size
            raise _too_large(error) from error
        except ClientError as error:
            if isinstance(error, BrokerError) and error.code in (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE):
                raise _too_large(error) from error
            raise Refusal(Code.STORE_FAILED, f"Error while writing to the Kafka store: {error}") from error

    async def _append(self, topics: StateTopics, records: Sequence[TopicRecord]) -> None:
        written = [(key, record.encode_value()) for record in records for key in self._replayed.keys_to_write(record.key)]
        await topics.write(self._settings.topic, written, partition=0)

    async def read_to_end(self) -> None:
        """Wait until the state reflects all earlier writes by any registry."""
        await self.write([_END])

    async def catch_up(self) -> None:
        """Wait briefly for other registries' writes, without writing a no-op record."""
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(_CATCH_UP_S):
                await self._topics.catch_up()

    # Reading

    def _warn(self, error: Exception) -> None:
        log.warning("the schemas topic cannot be read", extra={"topic": self._settings.topic, "reason": str(error)})

    def _apply(self, record: ConsumerRecord) -> None:
        try:
            self._replayed.replay(record.key, record.value, record.timestamp_ms)
        except UnreadableRecord as error:
            log.warning("skipped a record in the schemas topic", extra={"offset": record.offset, "reason": str(error)})
        except Exception:  # one bad record must not block all later ones
            log.exception("failed to apply a record in the schemas topic", extra={"offset": record.offset})

    # Clients

    def _given(self, table: Collection[str]) -> dict[str, str]:
        """Select the settings that apply to one client type, because producers and consumers have different settings."""
        return {name: value for name, value in self._settings.client.items() if name in table}

    @asynccontextmanager
    async def _requester(self) -> AsyncIterator[Requester]:
        connector = connector_for(load_client_settings(CONSUMER_SETTINGS, self._consumer_settings()))
        async with NodePool(parse_addresses(self._settings.bootstrap), ClientIdentity(NAME, VERSION), connector=connector) as pool:
            yield Requester(pool)

    def _consumer_settings(self) -> dict[str, str]:
        return {**self._given(CONSUMER_SETTINGS), BOOTSTRAP_SERVERS.name: self._settings.bootstrap}

    def group_access(self, group_id: str, url: str) -> AbstractAsyncContextManager[GroupAccess]:
        """Connect the registry at `url` to the election group."""
        return group_access(group_id, self._consumer_settings(), kind=NAME, url=url, url_in=lambda metadata: identity_in(metadata).url)


def _too_large(error: Exception) -> Refusal:
    return Refusal(Code.SCHEMA_TOO_LARGE, f"The schema is too large for one Kafka record; split it into references: {error}")
