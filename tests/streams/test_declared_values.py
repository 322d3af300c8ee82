"""A value with a declared type keeps what `==` does not compare, such as its time zone."""

import enum
import json
from collections import Counter, OrderedDict, defaultdict
from dataclasses import make_dataclass
from datetime import UTC, datetime, time, timedelta, timezone
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import dateutil.tz
import msgspec
import pydantic
import pytest
import pytz

from odradek.streams import Streams
from odradek.streams.errors import StreamsError
from odradek.streams.serdes import SerdeUse
from odradek.streams.serdes.inference import serde_for
from tests.streams.test_state_integrity import store_and_read

# Daylight saving time starts two days later.
FRIDAY = datetime(2026, 3, 27, 9, tzinfo=ZoneInfo("Europe/Berlin"))
Status = enum.StrEnum("Status", "OPEN")
RECORD_CLASSES = {
    "dataclass": lambda kind: make_dataclass("Holder", [("item", kind)]),
    "slots": lambda kind: make_dataclass("Holder", [("item", kind)], frozen=True, slots=True),
    "struct": lambda kind: msgspec.defstruct("Holder", [("item", kind)]),
    "named tuple": lambda kind: NamedTuple("Holder", [("item", kind)]),
    "pydantic": lambda kind: pydantic.create_model("Holder", item=(kind, ...)),
}
VALUES = [
    (datetime, FRIDAY),
    (datetime, datetime(2026, 10, 25, 2, 30, fold=1)),
    (time, time(9, tzinfo=FRIDAY.tzinfo)),
    (list[datetime], [FRIDAY]),
    (set[datetime], {FRIDAY}),
    (dict[datetime, int], {FRIDAY: 1}),
    (dict[str, tuple[int, datetime]], {"a": (1, FRIDAY)}),
    (dict[str, int], Counter("aab")),
    (list[dict], [OrderedDict(a=1), defaultdict(int)]),
    (list[set[int]], [frozenset({1})]),
    (dict[str, Any], {"status": Status.OPEN}),
]


@pytest.mark.parametrize("record_class", [None, *RECORD_CLASSES])
@pytest.mark.parametrize(("kind", "value"), VALUES, ids=repr)
def test_value_comes_back_unchanged(record_class, kind, value):
    if record_class is not None:
        kind = RECORD_CLASSES[record_class](kind)
        value = kind(item=value)
    assert repr(store_and_read(kind, value)) == repr(value)


@pytest.mark.parametrize("cache_bytes", [0, 1 << 20])
def test_days_are_added_in_local_time_across_a_clock_change(cache_bytes):
    app = Streams("app")
    app.stream("in").group_by_key().aggregate(lambda: FRIDAY, lambda _, due: due + timedelta(days=1), "due")
    with app.test({"statestore.cache.max.bytes": cache_bytes}) as driver:
        for _ in range(3):
            driver.send("in", b"x", key="k")
        assert driver.table("due") == {"k": FRIDAY + timedelta(days=3)}


@pytest.mark.parametrize("zone", [None, UTC, ZoneInfo("UTC"), timezone(timedelta(hours=2))], ids=repr)
def test_fixed_offsets_and_converted_numbers_stay_json(zone):
    at = FRIDAY.replace(tzinfo=zone)
    text, number = json.loads(serde_for(tuple[datetime, float]).encoder(SerdeUse("topic", False))((at, 1)))
    assert (datetime.fromisoformat(text), number) == (at, 1)


def in_berlin(library, instant):
    zone = dateutil.tz.gettz("Europe/Berlin") if library == "dateutil" else pytz.timezone("Europe/Berlin")
    return instant.astimezone(zone)


@pytest.mark.parametrize("library", ["dateutil", "pytz"])
@pytest.mark.parametrize("instant", [FRIDAY, datetime(2026, 10, 25, 0, 30, tzinfo=UTC), datetime(2026, 10, 25, 1, 30, tzinfo=UTC)])
def test_time_zone_of_another_library_is_kept(library, instant):
    at = in_berlin(library, instant)
    # Arithmetic in pytz keeps the offset, although it is no longer that of the zone.
    for value in (at, at + timedelta(days=90)):
        for stored in (store_and_read(datetime, value), store_and_read(None, [value])[0]):
            assert (stored.isoformat(), stored.tzinfo) == (value.isoformat(), value.tzinfo)


class Basket(list):
    pass


@pytest.mark.parametrize(
    ("kind", "value", "remedy"),
    [
        (datetime, FRIDAY.replace(tzinfo=dateutil.tz.tzstr("CET-1CEST")), "use zoneinfo.ZoneInfo"),
        (None, [FRIDAY.replace(tzinfo=dateutil.tz.tzstr("CET-1CEST"))], "use zoneinfo.ZoneInfo"),
        (None, {"items": Basket([1])}, "pass a Serde"),
        (dict[str, list], {"items": Basket([1])}, "pass a Serde"),
    ],
)
def test_value_that_would_come_back_changed_is_an_error(kind, value, remedy):
    with pytest.raises(StreamsError, match=remedy):
        store_and_read(kind, value)
