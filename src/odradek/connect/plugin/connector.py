"""What the author of a connector writes: one class whose methods the worker calls, never two at once.

    class Hits(SinkConnector[HitsSettings]):
        async def open(self) -> None:
            self.http = httpx.AsyncClient(base_url=self.settings.hits_url)

        async def write(self, records: Sequence[ConnectRecord]) -> None:
            await self.http.post("/hits", json=[record.value for record in records])

        async def close(self) -> None:
            await self.http.aclose()

An entry point of the group `odradek.connectors` makes it known by its name. `odradek.connect.plugin.harness` runs it without a cluster.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, ClassVar, Final, Generic, Protocol, TypeVar, get_args

from odradek.base.identifiers import TopicPartition
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.settings import NoSettings

S = TypeVar("S")

# A part of a source, such as {"table": "orders"}, and how far it was read, such as {"id": 42}. Both end up in a topic as JSON.
SourcePartition = Mapping[str, Any]
SourceOffset = Mapping[str, Any]

# Connectors that were written for an earlier release define and call these names.
_FORMER_NAMES: Final = {
    "ignored_settings": "inert",
    "task_configs": "divide",
    "supports_exactly_once": "goes_on_exactly",
    "validate_offset": "offset_complaint",
}


class TaskContext(Protocol):
    """What a task may know of where it runs. `config` is its whole configuration as text."""

    connector: str
    task: int
    config: Mapping[str, str]


class SinkContext(TaskContext, Protocol):
    """What the worker does for a sink. `is_dlq_retry` is true while DLQ records are retried, unordered and alongside the tasks."""

    is_dlq_retry: bool

    async def report(self, record: ConnectRecord, error: Exception) -> None:
        """Give up one record: it is skipped or goes to the dead letters, as the configuration says.

        Raises:
            ToleranceExceeded: it says that no record may be given up. Let it pass: the task ends with it.
        """
        ...

    def rewind(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Have the records from these offsets on written again, after the call in progress."""
        ...


class SourceContext(TaskContext, Protocol):
    """What the worker does for a source."""

    async def offset(self, partition: SourcePartition) -> SourceOffset | None:
        """How far a part of the source was read when its offset was last stored; None where it never was."""
        ...


class Connector(Generic[S]):
    """What sinks and sources have in common. The settings are the dataclass in the brackets behind the base class."""

    # Names that configurations may use beside that of the class, such as those of the Java connector whose settings this one has.
    aliases: ClassVar[Sequence[str]] = ()
    version: ClassVar[str] = "1.0"
    # Settings of the Java connector that are not in `settings_class`; see `odradek.connect.plugin.compatibility`.
    ignored_settings: ClassVar[Mapping[str, str]] = {}
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {}
    settings_class: ClassVar[type] = NoSettings

    settings: S

    def __init_subclass__(cls, **options: object) -> None:
        super().__init_subclass__(**options)
        for name, former in _FORMER_NAMES.items():
            # The most derived definition, under either name, is available under both.
            for attributes in map(vars, cls.__mro__):
                if (defined := name if name in attributes else former) in attributes:
                    setattr(cls, name, attributes[defined])
                    setattr(cls, former, attributes[defined])
                    break
        for base in cls.__dict__.get("__orig_bases__", ()):
            for given in get_args(base):
                if isinstance(given, type):
                    cls.settings_class = given

    @classmethod
    async def validate(cls, settings: S) -> Mapping[str, str]:
        """What is wrong with settings that are each allowed, by name: `{"hits.url": "there is no server at ..."}`."""
        return {}

    async def open(self) -> None:
        """Called once, first. What it raises fails the task, but for RetriableError."""

    async def close(self) -> None:
        """Called once, last, also after a failure, and after an `open` that has failed."""


class SinkConnector(Connector[S]):
    """Takes records out of topics. Every record comes at least once; after a crash those since the last `flush` come again."""

    def __init__(self, settings: S, context: SinkContext) -> None:
        self.settings = settings
        self.context = context

    @classmethod
    async def task_configs(cls, settings: S, task_count_max: int) -> Sequence[Mapping[str, str]]:
        """One mapping for each task, with what it needs beside the configuration. Tasks of a sink share its partitions by themselves."""
        return [{} for _ in range(task_count_max)]

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Write records, or keep them until `flush`.

        Raises:
            RetriableError: the same records come again later.
        """
        raise NotImplementedError

    async def flush(self) -> None:
        """Return once everything is safe that `write` was given: its offsets are committed next."""

    async def on_idle(self) -> None:
        """Called whenever a poll returns no records, for work that is due by the clock."""

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Records of these partitions come from now on."""

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """No more records of these come. They were flushed and committed before, unless others have them already."""

    def safe_offsets(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """What may be committed after a `flush`: `offsets`, or lower ones where records are still kept.

        A sink that writes whole files returns where the last file has ended.
        """
        return offsets


class SourceConnector(Connector[S]):
    """Brings records into topics, and says with each where it would go on."""

    # Whether resuming at an offset yields exactly the records after it, which exactly-once delivery requires.
    supports_exactly_once: ClassVar[bool] = False

    def __init__(self, settings: S, context: SourceContext) -> None:
        self.settings = settings
        self.context = context

    @classmethod
    async def task_configs(cls, settings: S, task_count_max: int) -> Sequence[Mapping[str, str]]:
        """One mapping for each task, at most `task_count_max`, with what it needs beside the configuration. By default there is one task.

        It is asked again at times: where the mappings differ then, as after a new table, the tasks are started anew.
        """
        return [{}]

    @classmethod
    def validate_offset(cls, partition: Mapping[str, Any], offset: Mapping[str, Any] | None) -> str | None:
        """The validation error for an offset that a user sets, or resets with None; None if it is valid."""
        return None

    async def poll(self) -> Sequence[ConnectRecord]:
        """The next records, each with `source_partition` and `source_offset`. Wait a while for some; none is a fine answer too.

        Raises:
            RetriableError: there is nothing now; ask again later.
        """
        raise NotImplementedError

    async def on_stored(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        """The records up to these offsets are in their topics, and will never be asked for again."""
