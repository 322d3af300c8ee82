"""The engine's access to Kafka and the schema registry."""

from __future__ import annotations

import asyncio
import logging
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, Self, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ZERO_UUID
from odradek.changes.source_types import SourceTable
from odradek.client import Admin, AdminClient, BrokerError, ClientError, Consumer, ConsumerRecord, NewTopic, Producer, TopicPartition
from odradek.client.admin.core.offset_calls import FetchOffsets, ListOffsets
from odradek.client.connection.core.lookups import RecentLeaders
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.producer.failures import log_failure
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.services.core.completeness import Cause
from odradek.services.state_topics import REPLICAS_WANTED
from odradek.services.upstream.completeness import TableTopic
from odradek.services.upstream.source_watch import describe_source_table
from odradek.sql.engines.streaming.environment import TopicHistory, TopicInfo
from odradek.sql.errors import SqlError, nearest
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.server.errors import KafkaDenied, Unavailable
from odradek.sql.runtime.server.settings import COMMAND_REPLICAS, COMMAND_TIMEOUT_MS, REGISTRY_URL, SERVICE_ID, SqlSettings
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
from odradek.streams.settings import StreamsSettings

log = logging.getLogger("odradek.sql")

NO_REGISTRY: Final = "Schema Registry is not configured: set ksql.schema.registry.url, or pass --registry."
_RETENTION: Final = "retention.ms"
_POLL_S: Final = 0.02
_CLOSE_S: Final = 5.0
_NOT_FOUND: Final = 404
_DENIALS: Final = frozenset(
    {
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    }
)


@final
class Cluster:
    """Use it with `async with`. The methods raise ClientError, which `as_sql_errors` converts."""

    def __init__(self, settings: SqlSettings) -> None:
        self.settings = settings
        self.timeout_s = settings[COMMAND_TIMEOUT_MS] / 1_000
        self._client_id = f"odradek-sql-{settings[SERVICE_ID]}"
        self.admin: AdminClient
        self._admin = Admin(None, settings.validated_streams.admin(self._client_id))
        self.producer = self.new_producer()
        url = settings[REGISTRY_URL]
        self._registry = RegistryClient(url.split(","), settings.registry) if url else None
        self._warned_topics: set[str] = set()
        self._polled_leaders = RecentLeaders()

    async def __aenter__(self) -> Self:
        self.admin = await self._admin.__aenter__()
        await self.producer.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.producer.close(timeout_s=_CLOSE_S)
        await self._admin.__aexit__(None, None, None)
        if self._registry is not None:
            self._registry.close()

    def new_producer(self, extra: dict[str, object] | None = None) -> Producer:
        """A producer for statements, which a user waits for. It omits the unlimited timeouts that suit persistent queries."""
        given = StreamsSettings("sql", self.settings.streams | {"processing.guarantee": "at_least_once"}).producer(self._client_id, "")
        kept = {name: value for name, value in given.items() if name not in ("delivery.timeout.ms", "max.block.ms")}
        return Producer(None, kept | {"linger.ms": 0} | (extra or {}), on_failure=log_failure)

    def new_consumer(self, settings: SqlSettings | None = None, extra: dict[str, object] | None = None) -> Consumer:
        """A consumer without a group, which starts at the first record."""
        given = (settings or self.settings).validated_streams.changelog_consumer("restore", self._client_id)
        return Consumer(None, given | {"auto.offset.reset": "earliest"} | (extra or {}))

    async def topic_names(self, among: Collection[str] | None = None) -> list[str]:
        if among is None:
            return sorted((await self.admin.describe_topics(None)).topics)
        return sorted({partition.topic for partition in await self.partitions(among)}) if among else []

    async def applications_with_remains(self, application_ids: Collection[str], topics: Iterable[str]) -> set[str]:
        """Those that start the name of a group, or of one of these topics."""
        if not application_ids:
            return set()
        names = sorted([*topics, *(group.group_id for group in await self.admin.list_groups())])
        following = ((application_id, bisect_left(names, application_id)) for application_id in application_ids)
        return {application_id for application_id, index in following if index < len(names) and names[index].startswith(application_id)}

    async def topic(self, name: str) -> TopicInfo | None:
        """Return None if the topic does not exist."""
        topic = (await self.admin.describe_topics([name])).topics.get(name)
        if topic is not None and topic.error_code in (*_DENIALS, ErrorCode.INVALID_TOPIC_EXCEPTION):
            raise BrokerError(topic.error_code, f"topic {name}")
        if topic is None or not topic.partitions:
            return None
        found = (await self.retention_settings(name, [_RETENTION])).get(_RETENTION)
        retention_ms = int(found) if found else None
        return TopicInfo(len(topic.partitions), len(topic.partitions[0].replica_ids), retention_ms)

    async def table_findings(self, tables: Collection[Source], partitions: Collection[TopicPartition]) -> list[Finding]:
        """Why a query that starts now cannot read whole tables from these partitions."""
        found = []
        cataloged = {table.topic for table in tables if table.upstream is not None}
        for topic in sorted({table.topic for table in tables if not table.has_expiring_rows}):
            table_topic = TableTopic(self.admin, topic, checks_source=topic not in cataloged)
            warnings = await table_topic.warnings_for_new_reader([partition for partition in partitions if partition.topic == topic])
            found += [Finding(text, INCOMPLETE if cause is Cause.DELETED else None) for text, cause in warnings.items()]
        return found

    async def retention_settings(self, topic: str, names: Sequence[str]) -> dict[str, str | None]:
        """Return nothing, and warn once per topic, if they cannot be read: reading a topic must not require DescribeConfigs."""
        described = await self.admin.topic_settings([topic], names)
        if (error := described.refused.get(topic)) is not None and topic not in self._warned_topics:
            self._warned_topics.add(topic)
            log.warning(
                "a topic's retention cannot be read",
                extra={
                    "topic": topic,
                    "reason": str(error),
                    "help": "grant DescribeConfigs; until then, its retention is neither checked nor inherited by derived topics",
                },
            )
        return {name: one.value for name, one in described.done.get(topic, {}).items()}

    async def partitions(self, topics: Iterable[str]) -> list[TopicPartition]:
        """The partitions of those topics that exist."""
        found = (await self.admin.describe_topics(sorted(set(topics)))).topics
        return [TopicPartition(name, index) for name, topic in found.items() for index in topic.partitions]

    async def topic_ids(self, topics: Iterable[str]) -> dict[str, str]:
        """The ids of those topics that exist. Brokers before Kafka 2.8 have none."""
        found = (await self.admin.describe_topics(sorted(set(topics)))).topics
        return {name: topic.topic_id.hex() for name, topic in found.items() if topic.topic_id != ZERO_UUID}

    async def topic_histories(self, topics: Collection[str]) -> dict[str, TopicHistory]:
        ids, starts = await self.topic_ids(topics), await self.start_offsets(await self.partitions(topics))
        found = {}
        for topic in topics:
            policy = (await self.retention_settings(topic, ["cleanup.policy"])).get("cleanup.policy") or ""
            deleted = sum(offset for partition, offset in starts.items() if partition.topic == topic)
            found[topic] = TopicHistory(ids.get(topic), deleted, "compact" in policy)
        return found

    async def source_table(self, topic: str) -> SourceTable | None:
        """A server that may not read the description treats it as missing."""
        try:
            return await describe_source_table(self.admin, topic)
        except BrokerError as error:
            if error.code != ErrorCode.GROUP_AUTHORIZATION_FAILED:
                raise
            return None

    async def existing_partitions(self, topics: Collection[str], is_visible: Callable[[str], bool]) -> list[TopicPartition]:
        """Raises SqlError if a topic is missing."""
        found = await self.partitions(topics)
        for name in sorted(set(topics) - {one.topic for one in found}):
            await self.topic(name)
            hint = nearest(name, filter(is_visible, await self.topic_names()))
            raise SqlError(f"Could not find topic '{name}', or the KSQL user does not have permissions to list the topic.", hint=hint)
        return found

    async def start_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        return (await self.admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=self.timeout_s)).all()

    async def end_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        return (await self.admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=self.timeout_s)).all()

    async def available_end_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Like `end_offsets`, without the partitions that have an error."""
        return (await self.admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=self.timeout_s)).done if partitions else {}

    async def poll_stable_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Like `poll_end_offsets`, for the last stable offsets."""
        lookup = self._polled_leaders.lookup(asyncio.get_running_loop().time())
        call = ListOffsets(LATEST_TIMESTAMP, isolation_level=IsolationLevel.READ_COMMITTED, lookup=lookup)
        return (await self.admin.requester.ask(call, partitions, Deadline.after(self.timeout_s))).all()

    async def poll_end_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Like `end_offsets`, for a caller that repeats this many times a second."""
        call = ListOffsets(LATEST_TIMESTAMP, lookup=self._polled_leaders.lookup(asyncio.get_running_loop().time()))
        return (await self.admin.requester.ask(call, partitions, Deadline.after(self.timeout_s))).all()

    async def all_records(self, topic: str) -> list[ConsumerRecord]:
        """The records of a small topic, if it exists."""
        found: list[ConsumerRecord] = []
        if partitions := await self.partitions([topic]):
            ends = await self.end_offsets(partitions)
            async with self.new_consumer() as consumer:
                await consumer.assign(partitions)
                while any(consumer.positions().get(one, 0) < end for one, end in ends.items()):
                    found += await consumer.get_many(timeout_s=_POLL_S)
        return found

    async def committed_offsets(self, group_id: str) -> dict[TopicPartition, int]:
        return {partition: one.offset for partition, one in (await self.admin.committed_offsets([group_id])).single().items()}

    async def committed_values(self, group_id: str, *, is_stable: bool = False) -> dict[TopicPartition, dict[str, int]]:
        """The named numbers in the metadata of a group's committed offsets. With `is_stable`, this waits for open transactions."""
        call = FetchOffsets(is_stable=is_stable)
        offsets = (await self.admin.requester.ask(call, [group_id], Deadline.after(self.timeout_s))).single()
        return {partition: decode_offset_metadata(offset.metadata or "")[1] for partition, offset in offsets.items()}

    async def member_client_ids(self, group_id: str) -> list[str]:
        """The client ids of a group's members."""
        with ignoring(ErrorCode.GROUP_ID_NOT_FOUND):
            return [member.client_id for member in (await self.admin.describe_groups([group_id])).single().members]
        return []

    @property
    def intended_replicas(self) -> int:
        """The replication factor of the state topics in a cluster with enough brokers."""
        return replicas if (replicas := self.settings[COMMAND_REPLICAS]) > 0 else REPLICAS_WANTED

    async def internal_replicas(self) -> int:
        """The replication factor for a new state topic. A broker that is down counts, and copies its replica when it returns."""
        if (replicas := self.settings[COMMAND_REPLICAS]) > 0:
            return replicas
        brokers = (await self.admin.describe_cluster()).brokers.values()
        wanted, serving = min(REPLICAS_WANTED, len(brokers)), sum(not broker.is_fenced for broker in brokers)
        if serving >= wanted:
            return wanted
        # Only the controller knows whether a stopped broker is cordoned.
        probe = await self.admin.create_topics({f"{self.settings.topic_prefix}_probe": NewTopic(1, wanted)}, is_dry_run=True)
        return serving if probe.refused else wanted

    async def create_topic(self, name: str, topic: NewTopic) -> None:
        """Create a topic unless it exists, and wait until the cluster lists it."""
        with ignoring(ErrorCode.TOPIC_ALREADY_EXISTS):
            (await self.admin.create_topics({name: topic})).single()
        async with asyncio.timeout(self.timeout_s):
            while not await self.partitions([name]):
                await asyncio.sleep(_POLL_S)

    async def delete_topics(self, names: Collection[str]) -> None:
        for error in (await self.admin.delete_topics(names)).refused.values() if names else ():
            with ignoring(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                raise error

    async def ask_registry(self, method: str, *path: str, query: str = "") -> Any:
        """Return the registry's response, or None if the resource does not exist. Raises SqlError."""
        if self._registry is None:
            raise SqlError(NO_REGISTRY)
        try:
            answer = await asyncio.to_thread(self._registry.ask, method, registry_path(*path) + query)
        except OdradekError as error:
            raise Unavailable(f"The schema registry is not available: {error}") from error
        if isinstance(answer, Refusal):
            if answer.status == _NOT_FOUND:
                return None
            raise SqlError(f"The schema registry rejected a request: {answer}")
        return answer

    async def delete_subjects(self, subjects: Iterable[str], *, is_permanent: bool = False) -> None:
        for subject in subjects if self._registry is not None else ():
            await self.ask_registry("DELETE", "subjects", subject)
            if is_permanent:
                await self.ask_registry("DELETE", "subjects", subject, query="?permanent=true")


@contextmanager
def ignoring(*codes: int) -> Iterator[None]:
    """Suppress these errors of a broker."""
    try:
        yield
    except BrokerError as error:
        if error.code not in codes:
            raise


@contextmanager
def as_sql_errors() -> Iterator[None]:
    """Convert the failures of Kafka, Streams and the registry to SqlError."""
    try:
        yield
    except SqlError:
        raise
    except TimeoutError as error:
        raise Unavailable(f"Kafka did not answer in time. {error}".strip()) from error
    except LogDiverged as error:
        raise Unavailable(f"A topic was restored or replaced: {error}", hint="Run the statement again.") from error
    except OdradekError as error:
        if isinstance(error, BrokerError) and error.code in _DENIALS:
            raise KafkaDenied(f"Kafka denied the operation: {error}") from error
        if isinstance(error, ClientError) and error.retriable:
            raise Unavailable(f"Kafka is not available: {error}") from error
        raise SqlError(str(error)) from error
