"""Debezium's `TimezoneConverter`, which moves the time fields of change events to another time zone.

A zoned value keeps its instant and gets the zone's offset. A timestamp without a zone is read as local time in the zone and becomes UTC.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any, ClassVar, Final, final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from odradek.base.errors import SettingError
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import TIMESTAMP_NAME
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.plugin.settings import setting

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_PACKAGE: Final = "io.debezium.time."
_UNITS_PER_SECOND: Final = {f"{_PACKAGE}Timestamp": 10**3, f"{_PACKAGE}MicroTimestamp": 10**6, f"{_PACKAGE}NanoTimestamp": 10**9}
_SOURCE_UNITS_PER_SECOND: Final = {"ts_ms": 10**3, "ts_us": 10**6, "ts_ns": 10**9}
_OFFSET: Final = re.compile(r"([+-])(\d\d):([0-5]\d)(?::([0-5]\d))?")
# The fraction is carried over as text, because it can have nine digits.
_FRACTION: Final = re.compile(r"\.\d+")
_RULES: Final = "Rules such as source:TABLE, topic:TOPIC:FIELD or NAME:FIELD."


@dataclass(frozen=True, kw_only=True)
class TimezoneSettings:
    """The settings of `TimezoneConverter`."""

    converted_timezone: str = setting("A zone such as America/Los_Angeles, or an offset such as +08:00.")
    include_list: tuple[str, ...] = setting(f"What to convert. {_RULES}", default=())
    exclude_list: tuple[str, ...] = setting(f"What not to convert. {_RULES}", default=())


@final
class TimezoneConverter:
    """Records that are not change events pass unchanged."""

    settings_class: ClassVar = TimezoneSettings

    def __init__(self, settings: TimezoneSettings) -> None:
        """Raises SettingError."""
        if settings.include_list and settings.exclude_list:
            raise SettingError("set include.list or exclude.list, not both")
        self._zone = _zone_named(settings.converted_timezone.strip())
        self._is_including = bool(settings.include_list)
        self._rules = _parse_rules(settings.include_list or settings.exclude_list)

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Raises DataError for a zoned value that is not in ISO 8601."""
        schema = record.value_schema
        if record.value is None or schema is None or not (schema.name or "").endswith(".Envelope"):
            return record
        table = record.value["source"].get("table")
        keys = (("topic", record.topic), ("source", table), ("", record.topic), ("", table))
        named = next((self._rules[key] for key in keys if key in self._rules), None)
        if not named and self._is_including is (named is None):
            return record
        value = dict(record.value)
        for part in ("before", "after", "source"):
            if value.get(part) is not None:
                value[part] = self._converted(part, value[part], schema.by_name[part], named or ())
        return record.with_value(value, schema)

    def _converted(self, part: str, struct: Mapping[str, Any], schema: Schema, named: Collection[str]) -> Mapping[str, Any]:
        """Without `named` fields, all of `before` and `after` is converted. `source` changes only if a rule names one of its fields."""
        own = {name.removeprefix(f"{part}.") for name in named if name.startswith(f"{part}.") or part != "source"}
        if part == "source" and not own:
            return struct
        converted = dict(struct)
        for field in schema.fields:
            value = struct.get(field.name)
            if value is None or (named and (field.name in own) is not self._is_including):
                continue
            if part == "source" and (units := _SOURCE_UNITS_PER_SECOND.get(field.name)):
                converted[field.name] = value + _offset_s((_EPOCH + timedelta(seconds=value // units)).astimezone(self._zone)) * units
            else:
                converted[field.name] = self._moved(value, field.schema.name or "")
        return converted

    def _moved(self, value: Any, kind: str) -> Any:
        try:
            if units := _UNITS_PER_SECOND.get(kind):
                return value - _offset_s((_EPOCH + timedelta(seconds=value // units)).replace(tzinfo=self._zone)) * units
            if kind == TIMESTAMP_NAME and isinstance(value, datetime):
                return value.replace(tzinfo=self._zone).astimezone(UTC)
            if kind == f"{_PACKAGE}ZonedTimestamp" and not value.endswith("infinity"):
                return self._zoned(value)
            if kind == f"{_PACKAGE}ZonedTime":
                # A time of day has no date, so today's offset applies.
                return self._zoned(f"{datetime.now(UTC).date()}T{value}").partition("T")[2]
        except OverflowError:
            pass  # infinity, or a year after 9999, for which the zone has no rules
        except ValueError:
            raise DataError(f"{value!r} is not a valid {kind}") from None
        return value

    def _zoned(self, text: str) -> str:
        fraction = _FRACTION.search(text)
        moved = datetime.fromisoformat(_FRACTION.sub("", text)).astimezone(self._zone).isoformat()
        return f"{moved[:19]}{fraction[0] if fraction else ''}{moved[19:].replace('+00:00', 'Z')}"


def _offset_s(moment: datetime) -> int:
    return int((moment.utcoffset() or timedelta()).total_seconds())


def _zone_named(name: str) -> tzinfo:
    try:
        if found := _OFFSET.fullmatch(name):
            offset = timedelta(hours=int(found[2]), minutes=int(found[3]), seconds=int(found[4] or 0))
            return timezone(offset if found[1] == "+" else -offset)
        return ZoneInfo(name)
    except ValueError, OSError, ZoneInfoNotFoundError:
        raise SettingError(
            f"converted.timezone={name} is neither a zone such as America/Los_Angeles nor an offset such as +08:00"
        ) from None


def _parse_rules(rules: tuple[str, ...]) -> dict[tuple[str, str | None], set[str]]:
    """The named fields, by kind and name. A rule without `source:` or `topic:` has the kind of the rule before it."""
    parsed: dict[tuple[str, str | None], set[str]] = {}
    kind = ""
    for rule in rules:
        parts = rule.split(":")
        if len(parts) > 1 and parts[0].lower() in ("source", "topic"):
            kind = parts.pop(0).lower()
        if len(parts) > 2 or not all(parts):
            raise SettingError(f"the rule {rule} is invalid. {_RULES}")
        parsed.setdefault((kind, parts[0]), set()).update(parts[1:])
    return parsed
