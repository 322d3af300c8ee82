"""Debezium's two most commonly used transformations.

`io.debezium.transforms.ExtractNewRecordState` extracts the new row from `{"before": ..., "after": ..., "source": ..., "op": ...}`.
`io.debezium.transforms.ByLogicalTableRouter` routes several tables to one topic.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Final, final

from odradek.base.errors import SettingError
from odradek.connect.data.deletes import DELETED, RecentDeletes
from odradek.connect.data.losses import warn_of_skipped_truncate
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import OPTIONAL_STRING, STRING, Field, Schema, replace_schema
from odradek.connect.data.target_differences import Difference, report_difference
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.part import BySchema
from odradek.connect.transforms.routing import RegexRouter, RegexRouterSettings

# Events in the legacy format lack this field. They keep `__deleted` last, because Protobuf numbers fields by position.
_MODERN: Final = "transaction"
_PARTS: Final = frozenset({"before", "after", "op"})
# Maps `delete.handling.mode` to the newer `delete.tombstone.handling.mode`.
_OLDER: Final = {"none": "tombstone", "drop": "drop", "rewrite": "rewrite"}


@dataclass(frozen=True, kw_only=True)
class NewStateSettings:
    """An added field may be given as a path, such as `source.ts_ms`."""

    delete_tombstone_handling_mode: str | None = setting(
        "Whether a delete event becomes a tombstone, is dropped, or becomes the old row with __deleted=true. "
        "The default is tombstone, or drop with drop.tombstones=true.",
        name="delete.tombstone.handling.mode", default=None,
        one_of=("drop", "tombstone", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"),
    )  # fmt: skip
    delete_handling_mode: str | None = setting(
        "The equivalent setting before Debezium 2.5.", default=None, one_of=("none", "drop", "rewrite")
    )
    drop_tombstones: bool | None = setting("Whether to drop tombstones; used before Debezium 2.5.", default=None)
    add_fields: tuple[str, ...] = setting("Envelope fields to add to the row, such as op,table,source.ts_ms.", default=())
    add_fields_prefix: str = setting("The prefix of the added fields' names.", default="__")
    add_headers: tuple[str, ...] = setting("Envelope fields to add as headers.", default=())
    add_headers_prefix: str = setting("The prefix of the added headers' names.", default="__")
    route_by_field: str = setting("The field that holds the destination topic.", default="")


@final
class ExtractNewRecordState:
    """Records that are not change events pass through unchanged."""

    settings_class: ClassVar = NewStateSettings

    def __init__(self, settings: NewStateSettings) -> None:
        self._settings = settings
        older = settings.delete_handling_mode
        newer = settings.delete_tombstone_handling_mode or ("drop" if settings.drop_tombstones else "tombstone")
        mode = newer.lower() if older is None else _OLDER[older.lower()]
        self._mode = mode
        self._is_dropping_tombstones = mode != "rewrite-with-tombstone"
        # In the default mode the delete event becomes the tombstone, so the one that follows it would be a duplicate.
        if settings.drop_tombstones is not None and (older is not None or mode != "tombstone"):
            self._is_dropping_tombstones = settings.drop_tombstones
        self._schemas = BySchema(self._row_schema)
        self._key_row_schemas = BySchema(self._key_row_schema)
        self._deletes = RecentDeletes()

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Replace the change event with the new row."""
        value = record.value
        is_repeat = self._deletes.is_repeat(record)
        if value is None:
            return self._for_tombstone(record, is_repeat=is_repeat)
        if not isinstance(value, dict) or not value.keys() >= _PARTS:
            return record
        record = self._with_headers(record, value)
        if value["op"] == "t":
            warn_of_skipped_truncate(record.topic)
            report_difference(Difference.TRUNCATE, record.original_topic)
        if value["op"] in ("t", "m"):
            return None  # a truncation or a logical decoding message has no row
        is_deleted = value["op"] == "d" or value["after"] is None
        row = dict((value["before"] if is_deleted else value["after"]) or {})
        if is_deleted and self._mode == "drop" and self._is_dropping_tombstones:
            report_difference(Difference.DROPPED_DELETE, record.original_topic)
        if is_deleted and not self._mode.startswith("rewrite"):
            # The delete event itself becomes the tombstone, because none follows it with tombstones.on.delete=false.
            return None if self._mode == "drop" else self._routed(record.with_value(None), row)
        if self._mode.startswith("rewrite") and _MODERN in value:
            row[DELETED] = None  # reserves its position
        row |= {self._name(path, self._settings.add_fields_prefix): _part(value, path) for path in self._settings.add_fields}
        if self._mode.startswith("rewrite"):
            row[DELETED] = "true" if is_deleted else "false"
        return self._routed(record.with_value(row, None if record.value_schema is None else self._schemas[record.value_schema]), row)

    def _for_tombstone(self, record: ConnectRecord, *, is_repeat: bool) -> ConnectRecord | None:
        """A source writes a delete event before each tombstone. A sink may get only the tombstone, because compaction removes the event."""
        is_only_trace = not is_repeat and record.key is not None and record.offset is not None
        tombstone = self._with_headers(record, {"op": "d"}, only="op")
        if not is_only_trace:
            return None if self._is_dropping_tombstones else tombstone
        if self._mode == "drop" and self._is_dropping_tombstones:
            report_difference(Difference.DROPPED_DELETE, record.original_topic)
            return None
        if self._settings.route_by_field:
            remedy = "After compaction, a delete lacks the field of route.by.field. Route by topic instead."
            report_difference(Difference.SKIPPED_DELETE, record.original_topic, remedy)
            return None if self._is_dropping_tombstones else tombstone
        if self._mode != "rewrite" or not self._is_dropping_tombstones or not isinstance(record.key, dict):
            return tombstone
        row = {**record.key, **dict.fromkeys(self._operation_fields(), "d"), DELETED: "true"}
        return tombstone.with_value(row, record.key_schema and self._key_row_schemas[record.key_schema])

    def _operation_fields(self) -> list[str]:
        return [self._name(path, self._settings.add_fields_prefix) for path in self._settings.add_fields if path.partition(":")[0] == "op"]

    def _key_row_schema(self, key: Schema) -> Schema:
        added = [Field(name, OPTIONAL_STRING) for name in (*self._operation_fields(), DELETED)]
        name = key.name and f"{key.name.removesuffix('.Key')}.Value"
        return replace_schema(key, name=name, fields=(*key.fields, *added), is_optional=False)

    def _routed(self, record: ConnectRecord, row: Mapping[str, Any]) -> ConnectRecord:
        topic = row.get(self._settings.route_by_field) if self._settings.route_by_field else None
        return record.with_topic(str(topic)) if topic else record

    def _with_headers(self, record: ConnectRecord, value: Mapping[str, Any], only: str | None = None) -> ConnectRecord:
        paths = [path for path in self._settings.add_headers if only in (None, path.partition(":")[0])]
        added = [ConnectHeader(self._name(path, self._settings.add_headers_prefix), _part(value, path)) for path in paths]
        return record.with_headers([*record.headers, *added]) if added else record

    def _name(self, path: str, prefix: str) -> str:
        return prefix + path.rpartition(":")[2].replace(".", "_")

    def _row_schema(self, schema: Schema) -> Schema:
        row = schema.by_name["after"]
        fields = [*row.fields]
        prefix = self._settings.add_fields_prefix
        fields += [Field(self._name(path, prefix), _part_schema(schema, path)) for path in self._settings.add_fields]
        if self._mode.startswith("rewrite"):
            fields.insert(len(row.fields) if _MODERN in schema.by_name else len(fields), Field(DELETED, OPTIONAL_STRING))
        return replace_schema(row, fields=tuple(fields), is_optional=False)


def _part(value: Mapping[str, Any], path: str) -> Any:
    """Look up a path in the change event. A bare name such as `op` is in the envelope, or else, like `table`, in `source`."""
    names = path.partition(":")[0].split(".")
    if len(names) == 1 and names[0] not in value:
        names = ["source", *names]
    found: Any = value
    for name in names:
        found = found.get(name) if isinstance(found, dict) else None
    return found


def _part_schema(schema: Schema, path: str) -> Schema:
    names = path.partition(":")[0].split(".")
    if len(names) == 1 and names[0] not in schema.by_name:
        names = ["source", *names]
    for name in names:
        schema = schema.by_name.get(name, OPTIONAL_STRING)
    return schema.as_optional()


@dataclass(frozen=True, kw_only=True)
class LogicalTableSettings:
    """An additional key field identifies the physical table."""

    topic_regex: str = setting("The regular expression that must match the whole topic name.")
    topic_replacement: str = setting("The new topic name; $1 is the first group.")
    key_enforce_uniqueness: bool = setting("Whether to add the original topic to the key, to keep keys unique.", default=True)
    key_field_name: str = setting("The name of the added key field.", default="__dbz__physicalTableIdentifier")
    key_field_regex: str = setting("If this matches the original topic, the added field gets key.field.replacement instead.", default="")
    key_field_replacement: str = setting("The value of the added key field; $1 is the first group.", default="")


class ByLogicalTableRouter:
    """Routes tables to a shared topic while keeping their keys distinct."""

    settings_class: ClassVar[type] = LogicalTableSettings

    def __init__(self, settings: LogicalTableSettings) -> None:
        self._router = RegexRouter(RegexRouterSettings(regex=settings.topic_regex, replacement=settings.topic_replacement))
        self._identifier = None
        if settings.key_field_regex.strip():
            if not settings.key_field_replacement.strip():
                raise SettingError("key.field.regex needs key.field.replacement")
            self._identifier = RegexRouter(RegexRouterSettings(regex=settings.key_field_regex, replacement=settings.key_field_replacement))
        self._field = settings.key_field_name if settings.key_enforce_uniqueness else None
        self._schemas = BySchema(lambda schema: replace_schema(schema, fields=(*schema.fields, Field(self._field or "", STRING))))

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Route the record to the topic of its logical table."""
        routed = self._router.apply(record)
        if routed is None or routed is record or self._field is None or not isinstance(record.key, dict):
            return routed
        identified = (self._identifier and self._identifier.apply(record)) or record
        return routed.with_key({**record.key, self._field: identified.topic}, record.key_schema and self._schemas[record.key_schema])


@dataclass(frozen=True, kw_only=True)
class LogicalTopicSettings(LogicalTableSettings):
    """Only the default name of the key field differs."""

    key_field_name: str = setting("The name of the added key field.", default="__dbz__sourceIdentifier")


@final
class ToLogicalTopicRouter(ByLogicalTableRouter):
    """The successor of `ByLogicalTableRouter`."""

    settings_class: ClassVar[type] = LogicalTopicSettings
