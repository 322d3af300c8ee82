"""The dialect and the time zone under which a statement is parsed and bound. Both are settings, so a command replays with them."""

from __future__ import annotations

import re
import zoneinfo
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, timedelta, timezone, tzinfo
from functools import cache, lru_cache
from typing import Any, Final

from odradek.sql.sqlstates import INVALID_PARAMETER, DataError

DIALECT_SETTING: Final = "ksql.dialect"
TIME_ZONE_SETTING: Final = "ksql.timezone"
DATE_ORDER_SETTING: Final = "ksql.date.order"
DEFAULT_DATE_ORDER: Final = "MDY"
COLLATIONS_SETTING: Final = "ksql.source.collations"
DEFAULT_COLLATION_SETTING: Final = "ksql.query.default.collation"
_POSIX_ZONE: Final = re.compile(r"(?:[A-Za-z]{3,6}|<[\w:+-]{1,12}>)?([+-]?)(\d\d?)(?::([0-5]\d))?(?::([0-5]\d))?", re.ASCII)


@dataclass(frozen=True)
class Dialect:
    """In the standard dialect, a query gives PostgreSQL's result or an error. The ksqlDB dialect computes in UTC."""

    is_standard: bool = False
    zone_name: str = "UTC"
    # How a text such as 03/04/2026 is read.
    date_order: str = DEFAULT_DATE_ORDER
    # Whether the PostgreSQL port reports a source's uuid as that type. Release 0.4 reported text, so only a source's own sessions do.
    has_uuids: bool = False

    @classmethod
    def of(cls, settings: Mapping[str, Any]) -> Dialect:
        is_standard = str(settings.get(DIALECT_SETTING, "")).strip().lower() == "standard"
        date_order = str(settings.get(DATE_ORDER_SETTING) or DEFAULT_DATE_ORDER).upper()
        return cls(is_standard, str(settings.get(TIME_ZONE_SETTING) or "UTC"), date_order)

    @property
    def settings(self) -> dict[str, str]:
        name = "standard" if self.is_standard else "ksqldb"
        return {DIALECT_SETTING: name, TIME_ZONE_SETTING: self.zone_name, DATE_ORDER_SETTING: self.date_order}

    @property
    def zone(self) -> tzinfo:
        return zone_named(self.zone_name)


KSQLDB: Final = Dialect()


@lru_cache(maxsize=1024)
def zone_named(name: str) -> tzinfo:
    """Find an IANA zone in any case, or read a POSIX offset such as `UTC+3`, which is west of Greenwich. Raises ValueError."""
    if name.upper() in ("UTC", "ETC/UTC"):
        return UTC
    if found := _POSIX_ZONE.fullmatch(name):
        west = timedelta(hours=int(found[2]), minutes=int(found[3] or 0), seconds=int(found[4] or 0))
        return timezone(west if found[1] == "-" else -west, name)
    if (key := _zone_keys().get(name.lower())) is None:
        raise DataError(f'time zone "{name[:100]}" not recognized', sqlstate=INVALID_PARAMETER)
    return zoneinfo.ZoneInfo(key)


@cache
def _zone_keys() -> dict[str, str]:
    # `localtime` would differ between servers.
    return {key.lower(): key for key in zoneinfo.available_timezones() - {"localtime"}}


def keeps_collations(settings: Mapping[str, Any]) -> bool:
    """Whether the text of captured tables compares as in their databases."""
    return str(settings.get(COLLATIONS_SETTING)).strip().lower() != "false"
