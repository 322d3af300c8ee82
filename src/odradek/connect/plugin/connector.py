"""The base classes for connectors. A connector is one class, and the worker never calls its methods concurrently.

    class Hits(SinkConnector[HitsSettings]):
        async def open(self) -> None:
            self.http = httpx.AsyncClient(base_url=self.settings.hits_url)

        async def write(self, records: Sequence[ConnectRecord]) -> None:
            await self.http.post("/hits", json=[record.value for record in records])

        async def close(self) -> None:
            await self.http.aclose()

Register it with an entry point in the group `odradek.connectors`. `odradek.connect.plugin.harness` runs it without a cluster.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Final, Generic, Protocol, TypeVar, get_args

from odradek.base.identifiers import TopicPartition
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.settings import NoSettings

if TYPE_CHECKING:
    from odradek.connect.plugin.positions import TargetPositions
    from odradek.connect.plugin.row_target import RowTarget

S = TypeVar("S")

# A source partition, such as {"table": "orders"}, and the position in it, such as {"id": 42}. Both are stored in a topic as JSON.
SourcePartition = Mapping[str, Any]
SourceOffset = Mapping[str, Any]

# A source partition with this field holds state that survives a reset of the offsets. The REST API does not list it.
RETAINED: Final = "odradek_retained"


class TaskContext(Protocol):
    """Identifies the running task. `config` is its complete configuration as strings."""

    connector: str
    task: int
    config: Mapping[str, str]


class SinkContext(TaskContext, Protocol):
    """The worker's services for a sink. `is_dlq_retry` is true while DLQ records are retried, unordered and alongside the tasks."""

    is_dlq_retry: bool

    async def report(self, record: ConnectRecord, error: Exception) -> None:
        """Report an errant record. Depending on the configuration, it is skipped or sent to the dead letter queue (DLQ).

        Raises:
            ToleranceExceeded: `errors.tolerance` does not allow skipping records. Let it propagate, so that the task fails.
        """
        ...

    def rewind(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Redeliver the records from these offsets, after the current call returns."""
        ...


class SourceContext(TaskContext, Protocol):
    """The worker's services for a source."""

    async def offset(self, partition: SourcePartition) -> SourceOffset | None:
        """Return the last stored offset of a source partition, or None if there is none."""
        ...


class Connector(Generic[S]):
    """The base class of sinks and sources. The type argument is the connector's settings dataclass."""

    # Alternative values for `connector.class`, such as the name of the compatible Java connector.
    aliases: ClassVar[Sequence[str]] = ()
    version: ClassVar[str] = "1.0"
    # Settings of the Java connector that are not in `settings_class`; see `odradek.connect.plugin.compatibility`.
    ignored_settings: ClassVar[Mapping[str, str]] = {}
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {}
    settings_class: ClassVar[type] = NoSettings

    settings: S

    def __init_subclass__(cls, **options: object) -> None:
        super().__init_subclass__(**options)
        # `divide` is a second name of `task_configs`. The most derived definition is available under both.
        for attributes in map(vars, cls.__mro__):
            if (definition := attributes.get("task_configs", attributes.get("divide"))) is not None:
                for name in ("task_configs", "divide"):
                    setattr(cls, name, definition)
                break
        for base in cls.__dict__.get("__orig_bases__", ()):
            for given in get_args(base):
                if isinstance(given, type):
                    cls.settings_class = given

    @classmethod
    async def validate(cls, settings: S) -> Mapping[str, str]:
        """Return errors in settings that are individually valid, by setting name: `{"hits.url": "there is no server at ..."}`."""
        return {}

    async def open(self) -> None:
        """Called once, before any other instance method. Any exception other than RetriableError fails the task."""

    async def close(self) -> None:
        """Called once at the end, even if the task or `open` has failed."""


class SinkConnector(Connector[S]):
    """Writes records from topics to another system. Delivery is at least once: a crash redelivers the records since the last `flush`."""

    # A warning that the task's status shows for as long as it is set.
    notice: str | None = None
    # Whether the target keeps the latest row of each key. The status then warns if changes were deleted before the sink read them.
    copies_tables: bool = False
    # The same for a sink that also serves topics with retention: a new sink may start wherever its topics start. Set either in `open`.
    keeps_rows: bool = False
    # Set in `open` by a built-in sink that repeats no record after a crash.
    positions: TargetPositions | None = None

    def __init__(self, settings: S, context: SinkContext) -> None:
        self.settings = settings
        self.context = context

    @classmethod
    async def task_configs(cls, settings: S, task_count_max: int) -> Sequence[Mapping[str, str]]:
        """Return the additional configuration of each task. The consumer group distributes the partitions among the tasks."""
        return [{} for _ in range(task_count_max)]

    @classmethod
    async def check_target(cls, settings: S, config: Mapping[str, str]) -> Mapping[str, str]:
        """After `validate`, return what the target lacks for this sink, by setting name. It does not apply to `CREATE SINK`."""
        return {}

    @classmethod
    def row_target(cls, settings: S) -> RowTarget | None:
        """The target with which `CREATE SINK` keeps a copy, or None if the connector cannot keep one. It does no I/O."""
        return None

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Write the records, or buffer them until `flush`.

        Raises:
            RetriableError: the worker retries the same records later.
        """
        raise NotImplementedError

    async def flush(self) -> None:
        """Return when all records passed to `write` are durable. The worker then commits their offsets."""

    async def on_idle(self) -> None:
        """Called whenever a poll returns no records, for time-based work."""

    def preview(self, record: ConnectRecord) -> None:
        """With `copies_tables`, called with the last few records of a topic before its first `write`, if they can be read."""

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Called when partitions are assigned to this task."""

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """Called when partitions are revoked. Their records have been flushed and committed, unless the partitions were already lost."""

    def safe_offsets(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """Return the offsets to commit after a `flush`: `offsets`, or lower ones for partitions with buffered records.

        For example, a sink that writes whole files returns the end of the last complete file.
        """
        return offsets


class SourceConnector(Connector[S]):
    """Reads records from another system into topics. Each record carries the source offset from which to resume."""

    # Whether resuming at an offset yields exactly the records after it, which exactly-once delivery requires.
    supports_exactly_once: ClassVar[bool] = False
    # True in a dry run, whose records are discarded. The source must not acknowledge them or change the other system.
    is_dry_run: bool = False
    # Set by a CDC source in `open`; see `SourceOutlet.use_debezium_format`.
    has_debezium_format: bool = False
    # Set it in `poll` to have the offsets stored after that poll, without waiting for the flush interval. The worker clears it.
    requests_offset_flush: bool = False
    # A warning that the task's status shows for as long as it is set.
    notice: str | None = None

    def __init__(self, settings: S, context: SourceContext) -> None:
        self.settings = settings
        self.context = context

    @classmethod
    async def task_configs(cls, settings: S, task_count_max: int) -> Sequence[Mapping[str, str]]:
        """Return the additional configuration of each task, for at most `task_count_max` tasks. By default there is one task.

        The worker calls this periodically and restarts the tasks if the result changes, for example after a table was added.
        """
        return [{}]

    @classmethod
    def producer_defaults(cls, settings: S) -> Mapping[str, str]:
        """Return the producer settings that suit this source. The user's settings replace them, and no override policy applies."""
        return {}

    @classmethod
    def validate_offset(cls, partition: Mapping[str, Any], offset: Mapping[str, Any] | None) -> str | None:
        """The validation error for an offset that a user sets, or resets with None; None if it is valid."""
        return None

    @classmethod
    def replace_offset(
        cls, partition: SourcePartition, old: SourceOffset, new: SourceOffset | None
    ) -> Sequence[tuple[SourcePartition, SourceOffset | None]]:
        """The offsets to store when a user replaces a stored offset, or resets it with None. They can include a RETAINED partition."""
        return [(partition, new)]

    async def poll(self) -> Sequence[ConnectRecord]:
        """Return the next records, each with `source_partition` and `source_offset`. It may wait briefly, and may return none.

        Raises:
            RetriableError: the worker polls again later.
        """
        raise NotImplementedError

    def idle_offsets(self) -> Sequence[tuple[SourcePartition, SourceOffset]]:
        """Called after a poll without records. Return the offsets that have advanced nevertheless; they are stored like a record's."""
        return ()

    async def on_stored(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        """Called when the records up to these offsets are stored in Kafka. The worker never requests them again."""
