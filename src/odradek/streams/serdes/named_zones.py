"""Stores the time zones of zoneinfo, pytz and dateutil by their IANA names, for the tagged format."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime, time, timedelta, tzinfo
from functools import lru_cache
from importlib import import_module
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

ZONEINFO: Final = "zoneinfo"
_HALF_YEAR: Final = timedelta(days=182)


def name_and_library(zone: tzinfo | None) -> tuple[str | None, str]:
    """The name is None if the zone has none."""
    if isinstance(zone, ZoneInfo):
        return zone.key, ZONEINFO
    library = type(zone).__module__.partition(".")[0]
    if library == "pytz" and zone is not None and zone.utcoffset(None) is None:
        return _known_name(getattr(zone, "zone", "")), library
    if library == "dateutil":
        # dateutil knows only the file that it has read.
        return _known_name(str(getattr(zone, "_filename", "")).rpartition("zoneinfo/")[2]), library
    return None, ZONEINFO


@lru_cache(maxsize=1_024)
def _known_name(name: str) -> str | None:
    try:
        return ZoneInfo(name).key
    except ValueError, OSError, ZoneInfoNotFoundError:
        return None


def zone_of(parsed: datetime | time, name: str, library: str = ZONEINFO) -> tzinfo | None:
    """The zone for a value that was parsed with a fixed offset."""
    # This also rejects a name that is a path, which dateutil would open.
    standard_zone = ZoneInfo(name)
    if library == "dateutil":
        return import_module("dateutil.tz").gettz(name) or standard_zone
    if library == "pytz":
        return _pytz_variant(import_module("pytz").timezone(name), parsed)
    return standard_zone


def _pytz_variant(zone: Any, parsed: datetime | time) -> tzinfo | None:
    """pytz has one object for each offset of a zone. After arithmetic or `replace`, a value can have that of another season."""
    variants: list[tzinfo | None] = []
    if isinstance(parsed, datetime):
        for shift in (timedelta(0), -_HALF_YEAR, _HALF_YEAR):
            with suppress(OverflowError):
                variants.append((parsed + shift).astimezone(zone).tzinfo)
    for variant in (*variants, zone):
        if parsed.replace(tzinfo=variant).utcoffset() == parsed.utcoffset():
            return variant
    return parsed.tzinfo
