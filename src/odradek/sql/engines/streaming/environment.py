"""What planning needs from outside the catalog."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cache
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.changes.source_types import SourceTable
from odradek.client import ConsumerRecord, TopicPartition
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import COLLATIONS_SETTING, Dialect
from odradek.sql.language.formats.codecs import Formats, retyped
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.formats.standard_values import with_leaves
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_type
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import ISO_DATE, Primitive
from odradek.streams.topology.nodes import ReadAhead

EXACT_PLAN: Final = "plan/exact"
VIEW_PLAN: Final = "plan/view"
# Set for the replacement of a view whose input types have changed.
FOLLOWS_INPUT_TYPES: Final = "plan/follows-input-types"
# Set for a replacement that moves its view to another topic.
MOVES_VIEW: Final = "plan/moves-view"
# Set for a declaration that a server of an earlier release could not parse, or would read differently.
HAS_NEW_FORMAT: Final = "plan/has-new-format"
# Set for a statement that decides about unreadable records.
HAS_SKIPS: Final = "plan/has-skips"
# Set for a statement that adds, changes or drops a watermark.
HAS_WATERMARK: Final = "plan/has-watermark"
# The names of the defaults that a persistent query was planned with. Without this fact, it has ksqlDB's plan.
QUERY_DEFAULTS: Final = "plan/defaults"
# In a view's stored plan: the view has the standard encoding unless it states another or replaces a view.
HAS_STANDARD_ENCODING: Final = "has_standard_encoding"

Offsets: TypeAlias = Mapping[TopicPartition, Sequence[int]]


class TopicInfo(NamedTuple):
    partitions: int
    replicas: int
    retention_ms: int | None = None


class TopicHistory(NamedTuple):
    """`deleted_offsets` is the sum of the start offsets."""

    id: str | None
    deleted_offsets: int
    is_compacted: bool


class ViewPosition(NamedTuple):
    """A partition's start offset, the offset that a view has committed, and the values in the metadata of that commit."""

    start: int
    committed: int | None
    values: Mapping[str, int]


class ViewHealth(NamedTuple):
    """`unreadable_offsets` has the first and the last record that a view has skipped in each partition."""

    is_wrong: bool = False
    unreadable_offsets: Offsets = MappingProxyType({})
    positions: Mapping[TopicPartition, ViewPosition] = MappingProxyType({})
    # When the positions were read.
    time_ms: int = 0


@dataclass(frozen=True)
class Environment:
    """`topic` returns None for a topic that does not exist. `settings` are the server's, with the request's overrides applied."""

    formats: Formats
    functions: Functions
    topic: Callable[[str], TopicInfo | None]
    settings: Mapping[str, Any] = field(default_factory=dict)
    # Infers a stream from the records of the topic with this name in any case. Returns None if there is no such topic.
    infer_stream: Callable[[str], Source | None] = lambda name: None
    # Returns the ids of these topics and of the command topic, as far as they exist and have one.
    topic_ids: Callable[[Collection[str]], dict[str, str]] = lambda names: {}
    topic_histories: Callable[[Collection[str]], dict[str, TopicHistory]] = lambda names: {}
    # Returns the end offsets of a topic by partition.
    end_offsets: Callable[[str], Mapping[int, int]] = lambda name: {}
    # Returns the last records of each partition of a topic. This is None without a cluster.
    newest_records: Callable[[str], Sequence[ConsumerRecord]] | None = None
    # The plan that the statement's view already has, if that is not among its facts.
    view_plan: Mapping[str, Any] | None = None
    # Returns how a CDC source describes the table of a topic, if it does.
    source_table: Callable[[str], SourceTable | None] = lambda name: None
    # Takes the id of a view's query.
    view_health: Callable[[str], ViewHealth] = lambda query_id: ViewHealth()
    # Set if a server plans a view again: the id of the query whose statement this is.
    replanned: str | None = None
    # The id of the command's record.
    record_id: str = ""
    # Like `infer_stream`, with the records at these offsets in the sample.
    infer_stream_with: Callable[[str, Offsets], Source | None] = lambda name, offsets: None
    # Whether a view without a stored plan may have state from a release that stored none.
    has_views_without_plans: bool = False
    # For a query of a headless server that has run before: the defaults with which it was first planned.
    query_defaults: Collection[str] | None = None
    # Returns the keys of a topic's last records, or none if the user may not read them.
    newest_keys: Callable[[str], Sequence[bytes]] = lambda name: ()
    # The setting watermark.idle.partition.ms, if it is given. It is not among `settings`, because it changes no plan.
    idle_partition_ms: str | None = None
    # Opens the column reader, which is in a higher layer, for the used columns of a persistent query's source.
    open_read_ahead: Callable[[Source, Collection[str] | None, Formats], ReadAhead | None] = lambda source, used, formats: None


def is_true(value: object) -> bool:
    return str(value).strip().lower() == "true"


class Facts:
    """Reads the environment and records each answer as JSON.

    Planning a statement again with the recorded answers gives the same result, even if topics, schemas or settings have changed since.
    """

    def __init__(self, env: Environment, recorded: Mapping[str, Any] | None = None) -> None:
        dialect, self._env = Dialect.of(env.settings), env
        self.formats = env.formats.with_dialect(dialect)
        self.functions = env.functions.with_settings({**dialect.settings, COLLATIONS_SETTING: env.settings.get(COLLATIONS_SETTING)})
        self.recorded: dict[str, Any] = dict(recorded or {})
        if env.view_plan is not None:
            self.recorded.setdefault(VIEW_PLAN, env.view_plan)
        self.dialect = Dialect.of(env.settings)
        # The records are not recorded, so only a plan that is stored may depend on them.
        self.newest_records = env.newest_records
        self.newest_keys = env.newest_keys
        self.end_offsets = env.end_offsets
        self.view_health = cache(env.view_health)
        self.replanned = env.replanned
        self.record_id = env.record_id
        self.is_replay = recorded is not None
        self.view_may_have_state = self.is_replay or env.has_views_without_plans
        # Set for the replacement of a running query, whose sources may have gained partitions since it was first planned.
        self.replaces_query = False
        # False for a query that has state from an earlier release.
        self.may_plan_exactly = recorded is None or EXACT_PLAN in recorded
        # The defaults of a query that already exists. None for a new one.
        self.kept_defaults = env.query_defaults if recorded is None else recorded.get(QUERY_DEFAULTS, ())

    def adopts(self, default: str, *, applies: bool = True) -> bool:
        """Return whether a persistent query has a default that ksqlDB lacks, and record that. `applies` decides for a new query."""
        if self.kept_defaults is not None:
            applies = default in self.kept_defaults
        if applies:
            self.recorded[QUERY_DEFAULTS] = sorted({*self.recorded.get(QUERY_DEFAULTS, ()), default})
        return applies

    def plans_exactly(self) -> bool:
        """Return whether to depart from ksqlDB's plan, which would lose values here. Call this only where the two plans differ."""
        if self.may_plan_exactly:
            self.recorded[EXACT_PLAN] = True
        return self.may_plan_exactly

    def _answer(self, question: str, read: Callable[[], Any]) -> Any:
        if question not in self.recorded:
            self.recorded[question] = read()
        return self.recorded[question]

    def setting(self, name: str) -> str | None:
        given = self._env.settings.get(name)
        value: str | None = self._answer(f"setting/{name}", lambda: None if given is None or given == "" else str(given))
        return value

    def idle_partition_ms(self) -> str | None:
        given: str | None = self._answer("idle-partition-ms", lambda: self._env.idle_partition_ms)
        return given

    def default_key_format(self) -> str:
        return (self.setting("ksql.persistence.default.format.key") or "KAFKA").upper()

    def topic(self, name: str) -> TopicInfo | None:
        found = self._answer(f"topic/{name}", lambda: None if (info := self._env.topic(name)) is None else list(info))
        return None if found is None else TopicInfo(*found)

    def topic_ids(self, names: Collection[str]) -> dict[str, str]:
        found: dict[str, str] = self._answer("topic-ids", lambda: {} if self.is_replay or not names else self._env.topic_ids(names))
        return found

    def topic_histories(self, names: Collection[str]) -> dict[str, TopicHistory]:
        found = self._answer("topic-histories", lambda: {} if self.is_replay else self._env.topic_histories(names))
        return {name: TopicHistory(*history) for name, history in found.items()}

    def source_table(self, topic: str) -> SourceTable | None:
        """The answer is not recorded, so a replay has none."""
        return None if self.is_replay else self._env.source_table(topic)

    def source_types(self, topic: str, read: Callable[[], dict[str, str]]) -> dict[str, str]:
        question = f"source-types/{topic}"
        if not self.is_replay and (types := read()):
            self.recorded[question] = types
        found: dict[str, str] = self.recorded.get(question, {})
        return found

    def keeps_reals(self) -> bool:
        """False for a table whose `real` columns an earlier release has declared as doubles. Call this only if it has one."""
        return bool(self._answer("reals", lambda: not self.is_replay))

    def keeps_narrow_types(self) -> bool:
        """False for a plain table whose columns an earlier release has widened. Call this only if it has such a column."""
        return bool(self._answer("narrow-types", lambda: not self.is_replay))

    def keeps_source_order(self) -> bool:
        """False for a table that an earlier release has declared with its key first. Call this only where the two orders differ."""
        return bool(self._answer("source-order", lambda: not self.is_replay))

    def existing_topic(self, name: str) -> TopicInfo:
        if (info := self.topic(name)) is None:
            raise SqlError(f"Kafka topic does not exist: {name}")
        return info

    def infer(self, spec: FormatSpec, topic: str, is_key: bool) -> tuple[tuple[Column, ...], dict[str, str]]:
        """Return the columns of a registered schema, and the format properties that select it."""

        def read() -> dict[str, Any]:
            columns, inferred = self.formats.infer(spec, topic, is_key)
            return {"columns": [[column.name, str(column.type)] for column in columns], "properties": dict(inferred.properties)} | _labels(
                columns
            )

        found = self._answer(f"schema/{'key' if is_key else 'value'}/{topic}", read)
        return tuple(_column(found, name, text, "key" if is_key else "value") for name, text in found["columns"]), found["properties"]

    def lacks_schema(self, topic: str, is_key: bool) -> bool:
        """Call `infer` if this returns False, because a replay looks for its answer."""
        if self.is_replay:
            return f"schema/{'key' if is_key else 'value'}/{topic}" not in self.recorded
        return self.formats.registry is not None and self.formats.latest_id(topic, is_key) is None

    def inferred_stream(self, name: str) -> Source | None:
        """Return an undeclared topic as a stream, with the columns that it had when the statement first ran."""
        return self._stream(name, lambda: self._env.infer_stream(name))

    def resampled(self, stream: Source, offsets: Offsets) -> Source:
        """Infer an undeclared topic again, with the records at those offsets that belong to it."""
        own = {partition: wanted for partition, wanted in offsets.items() if partition.topic == stream.topic and wanted}
        if not own:
            return stream
        # No topic has this name.
        return self._stream(f"resampled/{stream.topic}", lambda: self._env.infer_stream_with(stream.topic, own)) or stream

    def _stream(self, name: str, infer: Callable[[], Source | None]) -> Source | None:
        def read() -> dict[str, Any] | None:
            if (source := infer()) is None:
                return None
            columns = [[one.name, str(one.type), one.part] for one in source.schema.columns]
            return {
                "topic": source.topic,
                "columns": columns,
                "formats": [_format_fields(source.key_format), _format_fields(source.value_format)],
            } | _labels(source.schema.columns)

        if (found := self._answer(f"stream/{name}", read)) is None:
            return None
        schema = Schema(tuple(_column(found, *one) for one in found["columns"]))
        key_format, value_format = (FormatSpec(**one) for one in found["formats"])
        return self.with_time_units(Source(found["topic"], "STREAM", schema, found["topic"], key_format, value_format))

    def pinned(self, spec: FormatSpec, topic: str, is_key: bool) -> FormatSpec:
        """Fix the reader's schema of a new source, so that later versions cannot change what its columns mean."""
        question = f"reader/{'key' if is_key else 'value'}/{topic}"
        if not spec.uses_registry or (self.is_replay and question not in self.recorded):
            return spec
        return replace(spec, reader_id=self._answer(question, lambda: self.formats.latest_id(topic, is_key)))

    def with_time_units(self, source: Source) -> Source:
        """Give the BIGINT columns of a declared source the time units of its reader's schemas."""
        columns = {column.name: column for column in source.schema.columns}
        for part, spec, own in (("key", source.key_format, source.schema.keys), ("value", source.value_format, source.schema.values)):
            question = f"units/{part}/{source.topic}"
            if not self.is_replay and (units := self.formats.time_units(spec, own, source.topic, part == "key")):
                self.recorded[question] = units
            types = {path: Primitive("BIGINT", units_per_ms=count) for path, count in self.recorded.get(question, {}).items()}
            columns |= {column.name: column for column in retyped(spec, own, types)}
        return replace(source, schema=Schema(tuple(columns.values())))


def _format_fields(spec: FormatSpec) -> dict[str, Any]:
    """An inferred stream never checks its keys, and an earlier release does not know those fields."""
    return {name: value for name, value in asdict(spec).items() if name not in ("checks_keys", "likely_format")}


def _labels(columns: Collection[Column]) -> dict[str, Any]:
    """Only the standard dialect infers labels."""
    labels = {one.name: one.label for one in columns if one.label}
    return {"labels": labels} if labels else {}


def _column(answer: Mapping[str, Any], name: str, type_text: str, part: Any) -> Column:
    return inferred_column(name, type_text, part, answer.get("labels", {}).get(name))


def inferred_column(name: str, type_text: str, part: Any, label: str | None) -> Column:
    """A label also shows that the type has the attributes of the standard dialect's inference, which its text omits."""
    sql_type = parse_type(type_text)
    return Column(name, with_leaves(sql_type, lambda one: ISO_DATE if one == ISO_DATE else one) if label else sql_type, part, label=label)
