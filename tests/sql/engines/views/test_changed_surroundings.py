"""A view reports deleted source offsets and changed time zone rules, but not their harmless relatives."""

from types import SimpleNamespace

import pytest

from odradek.base.java.calendar import time_zone
from odradek.sql.engines.views import time_zones
from odradek.sql.engines.views.compute_task import UnfinishedLoad
from odradek.sql.engines.views.encoding import pack
from odradek.sql.engines.views.problems import REREAD
from odradek.sql.engines.views.source_starts import note_starts, start_headers
from odradek.sql.engines.views.state import Section, TaskSection
from odradek.sql.language.dialect import DIALECT_SETTING
from odradek.sql.language.functions.registry import Functions
from odradek.streams.stores.backend import MemoryBackend
from tests.sql.engines.views.circuits import REPARTITION, RunningView


@pytest.mark.parametrize(
    ("second", "expected"),
    [((0, 5, 100), 1), ((0, 9, 200), 1), ((0, 0, 50), 1), ((1, 5, 100), 0), ((0, 0, 200), 0)],
    ids=["same record", "after retention", "view of an earlier release", "new partition", "recreated topic"],
)
def test_second_start_without_an_offset(second, expected):
    starts, counts = Section(b"", MemoryBackend(), {}), {}
    for partition, offset, timestamp_ms in ((0, 5, 100), second):
        record, reader_metadata = SimpleNamespace(topic="s", partition=partition, offset=offset, timestamp_ms=timestamp_ms), {}
        for _ in range(2):
            note_starts(start_headers(record, reader_metadata), starts, counts)
    assert counts.get(REREAD, 0) == expected


@pytest.mark.parametrize(
    ("source", "zone", "warns"),
    [("a", "'Europe/Berlin'", True), ("a", "t", True), ("a", "'Asia/Tokyo'", False), ("s", "'Europe/Berlin'", False)],
)
@pytest.mark.parametrize("bucket", ["DATE_TRUNC('day', CONVERT_TZ(FROM_UNIXTIME(x), 'UTC', {}))", "TIMESTAMPTOSTRING(x, 'HH', {})"])
def test_update_of_one_time_zone(bucket, source, zone, warns, monkeypatch):
    monkeypatch.setattr(time_zones, "_transitions", time_zones._transitions.__wrapped__)
    view = RunningView(f"SELECT {bucket.format(zone)} AS bucket, COUNT(*) FROM {source} GROUP BY 1", partitions=1)
    view.restart(REPARTITION, 0)
    assert view.warnings() == []

    # Zurich introduced daylight saving time a year later.
    monkeypatch.setattr(time_zones, "time_zone", lambda name: time_zone(name.replace("Berlin", "Zurich")))
    monkeypatch.setattr(time_zones, "_database_version", lambda: "next")
    view.restart(REPARTITION, 0)

    assert ["time zone rules have changed" in fault for fault in view.faults()] == [True] * warns


@pytest.mark.parametrize(
    ("instant", "dialect", "warns"),
    [
        ("PARSE_TIMESTAMP(t, 'yyyy-MM-dd HH VV')", "ksqldb", True),
        ("PARSE_TIMESTAMP(t, 'yyyy-MM-dd HH ''zone'' XXX')", "ksqldb", False),
        ("(t || ' Europe/Berlin')::timestamptz", "standard", True),
        ("(t || ' Asia/Tokyo')::timestamptz", "standard", False),
        ("replace(t, '/', '-')::timestamptz", "standard", False),
    ],
)
def test_update_of_a_zone_that_is_named_in_parsed_text(instant, dialect, warns, monkeypatch):
    monkeypatch.setattr(time_zones, "_transitions", time_zones._transitions.__wrapped__)
    functions = Functions().with_settings({DIALECT_SETTING: dialect})
    view = RunningView(f"SELECT {instant} AS bucket, COUNT(*) FROM a GROUP BY 1", partitions=1, functions=functions)

    monkeypatch.setattr(time_zones, "time_zone", lambda name: time_zone(name.replace("Berlin", "Zurich")))
    monkeypatch.setattr(time_zones, "_database_version", lambda: "next")
    view.restart(REPARTITION, 0)

    assert ["time zone rules have changed" in warning for warning in view.warnings()] == [True] * warns


def test_state_with_an_unfinished_load_of_an_earlier_release_is_rejected():
    view = RunningView("SELECT id, x FROM a", partitions=1)
    task = view.tasks[REPARTITION, 0]
    loads = task.stores["state"].section(0, TaskSection.LOADS)
    loads.writes[loads.prefix] = pack({2: ({0: 7}, b"", 0)})
    view._commit(task)
    with pytest.raises(UnfinishedLoad):
        view.restart(REPARTITION, 0)
