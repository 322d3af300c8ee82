"""CREATE OR REPLACE needs FORCE exactly if a record that its topic has deleted could affect the new query's result."""

import json
import random
from dataclasses import replace

import pytest

from odradek.client import TopicPartition
from odradek.sql.engines.streaming.environment import Environment, TopicHistory, TopicInfo, ViewHealth, ViewPosition
from odradek.sql.engines.views import reader
from odradek.sql.engines.views.read_times import MARKS_MAX, deleted_times
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.runtime.ddl.commands import plan_command
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import NOW_MS, REPARTITION, RunningView

SETTINGS = {"ksql.dialect": "standard"}
STANDARD = Functions(SETTINGS)
HOUR_MS = 3_600_000
WEEK_HOURS = 168
RECENT = "AS SELECT page, count(*) AS n FROM clicks WHERE {} GROUP BY page"
RETAINED = "WITH (RETENTION = '{}') AS SELECT {} AS bucket, count(*) AS n FROM {} GROUP BY 1"
LAST_HOURS = RECENT.format("ts > now() - interval '2 hours'")
HOURLY = RETAINED.format("1 DAY", "date_trunc('hour', ts)", "clicks")
HOPPING = RETAINED.format("1 DAY", "window_start", "HOP(clicks, ts, '1 hour', '6 hours')")
WINDOW = "AS SELECT WINDOWSTART AS started, count(*) AS n FROM clicks WINDOW HOPPING (SIZE 2 HOURS, ADVANCE BY 1 HOUR, RETENTION {})"
OLD_THEN_NEW = [WEEK_HOURS + 1, WEEK_HOURS, 30, 1, 0]


class Edited:
    """A running view of one partition. Each record has an age in hours, or None for no time."""

    def __init__(self, definition, ages, batch_size=None, watermark=""):
        self._catalog, self.start, self.is_compacted = Catalog(), 0, False
        columns = f"page text, ts timestamptz, due timestamptz{watermark}"
        self._execute(f"CREATE STREAM clicks ({columns}) WITH (KAFKA_TOPIC = 'clicks', FORMAT = 'JSON')")
        query = self._execute(f"CREATE MATERIALIZED VIEW v {definition}").start
        self._catalog = self._catalog.with_query(replace(query, settings=SETTINGS))
        self.view = RunningView("SELECT id FROM a", partitions=1)
        self.view.plan, self.view.tasks = query.plan.view, {}
        self.view.built = query.plan.build("v", {}, self._environment(), log=self.view.failures.append)
        self.view.logs.clear()
        self.view.restart(REPARTITION, 0)
        for age in ages:
            time_ms = NOW_MS - int((age or 0) * HOUR_MS)
            value = {"page": "/", "ts": None if age is None else time_ms, "due": time_ms + 30 * 24 * HOUR_MS}
            self.view.send("clicks", 0, json.dumps(value).encode(), time=time_ms)
        while self.view.step(batch_size, restarts=batch_size is not None):
            pass

    def _environment(self):
        return Environment(
            Formats(),
            STANDARD,
            lambda name: TopicInfo(1, 1) if name == "clicks" or name in self._catalog.sources else None,
            SETTINGS,
            topic_histories=lambda names: {"clicks": TopicHistory("id", self.start, self.is_compacted)},
            view_health=self._health,
        )

    def _health(self, query_id):
        positions = {
            TopicPartition(topic, 0): ViewPosition(self.start, len(self.view.logs[topic]), task.context.offset_metadata)
            for (topic, _), task in self.view.tasks.items()
        }
        return ViewHealth(positions=positions, time_ms=NOW_MS)

    def _execute(self, text):
        command = plan_command(parse_statement(text, dialect=STANDARD.dialect), text, self._catalog, self._environment(), len(text))
        self._catalog = command.catalog
        return command

    def needs_force(self, definition, deleted_count):
        self.start = deleted_count
        try:
            self._execute(f"CREATE OR REPLACE MATERIALIZED VIEW v {definition.replace('AS n', 'AS n, max(page) AS last')}")
        except SqlError as error:
            if "could lose results" not in error.message:
                raise
            return True
        return False


@pytest.mark.parametrize(
    "definition",
    [
        LAST_HOURS,
        RECENT.format("rowtime > now() - interval '1 day' AND page <> 'x'"),
        RECENT.format("now() - ts < interval '2 hours'"),
        RECENT.format("now() <= ts + interval '2 hours'"),
        RECENT.format("ts::date >= current_date - 1"),
        HOURLY,
        RETAINED.format("1 DAY", "date_trunc('hour', ts)", "clicks WHERE page = '/'"),
        HOPPING,
        "AS SELECT date_trunc('hour', ts) AS bucket, count(*) AS n FROM clicks GROUP BY 1 HAVING bucket > now() - interval '2 hours'",
        WINDOW.format("1 DAY"),
    ],
)
def test_only_the_deletion_of_a_record_in_the_result_needs_force(definition):
    edited = Edited(definition, OLD_THEN_NEW)
    assert edited.needs_force(definition, 4)
    assert not edited.needs_force(definition, 2)


@pytest.mark.parametrize(
    ("old", "new", "is_needed"),
    [
        (LAST_HOURS, RECENT.format("ts > now() - interval '6 days'"), False),
        (LAST_HOURS, RECENT.format("ts > now() - interval '8 days'"), True),
        (LAST_HOURS, RECENT.format("true"), True),
        (LAST_HOURS, RECENT.format("ts < now() - interval '2 hours'"), True),
        (LAST_HOURS, RECENT.format("ts > now() - interval '2 hours' OR page = '/'"), True),
        (LAST_HOURS, RECENT.format("ts > now() - interval '2 hours' AND page IN (SELECT page FROM clicks)"), True),
        (LAST_HOURS, RECENT.format("due > now()"), True),
        (RECENT.format("due > now()"), RECENT.format("due > now()"), True),
        (LAST_HOURS, RECENT.format("true") + " HAVING max(ts) > now() - interval '2 hours'", True),
        (HOURLY, RETAINED.format("3 DAYS", "date_trunc('minute', ts)", "clicks"), False),
        (HOURLY, RETAINED.format("8 DAYS", "date_trunc('hour', ts)", "clicks"), True),
        # The newest record that passes the new condition could be a deleted one.
        (HOURLY, RETAINED.format("1 DAY", "date_trunc('hour', ts)", "clicks WHERE page = 'rare'"), True),
    ],
)
def test_the_new_query_decides(old, new, is_needed):
    assert Edited(old, OLD_THEN_NEW).needs_force(new, 2) == is_needed


@pytest.mark.parametrize(
    ("definition", "ages", "is_needed"),
    [
        (LAST_HOURS, [WEEK_HOURS, -24, WEEK_HOURS, 0], True),
        (LAST_HOURS, [WEEK_HOURS, None, WEEK_HOURS, 0], False),
        (HOURLY, [WEEK_HOURS, None, WEEK_HOURS, 0], True),
        (HOPPING, [WEEK_HOURS, None, WEEK_HOURS, 0], False),
        # A retention is measured from the newest window, however old that is.
        (HOURLY, [WEEK_HOURS + 2, WEEK_HOURS + 1, WEEK_HOURS, WEEK_HOURS - 1], True),
    ],
)
def test_the_times_of_the_deleted_records_decide(definition, ages, is_needed):
    assert Edited(definition, ages).needs_force(definition, 3) == is_needed


@pytest.mark.parametrize("definition", [HOURLY, HOPPING, f"{HOURLY} EMIT ON WINDOW CLOSE"])
def test_a_retention_also_counts_from_a_watermark(definition):
    edited = Edited(definition, OLD_THEN_NEW, watermark=", WATERMARK FOR ts AS ts - INTERVAL '5 minutes'")
    assert edited.view.plan.has_watermarks
    assert edited.needs_force(definition, 4)
    assert edited.needs_force(definition.replace("1 DAY", "8 DAYS"), 2)
    assert not edited.needs_force(definition, 2)


def test_a_compacted_stream_still_needs_force():
    edited = Edited(LAST_HOURS, OLD_THEN_NEW)
    edited.is_compacted = True
    assert edited.needs_force(LAST_HOURS, 2)


@pytest.mark.parametrize(("batch_size", "column_records_min"), [(7, 512), (None, 512), (40, 1)])
def test_few_marks_bound_the_deleted_times_closely(batch_size, column_records_min, monkeypatch):
    monkeypatch.setattr(reader, "COLUMN_RECORDS_MIN", column_records_min)
    rng = random.Random(seed := random_seed())
    ages = [4 * age + rng.random() for age in range(180, 0, -1)]
    view = Edited(LAST_HOURS, ages, batch_size).view
    step, metadata = view.plan.steps[0], view.tasks["clicks", 0].context.offset_metadata
    index = [column.name for column in step.columns].index("TS")
    assert sum(name.startswith("t1.") for name in metadata) <= MARKS_MAX
    for start in range(1, 160):
        bound_hours = (NOW_MS - deleted_times(step, index, [(start, metadata)]).latest // 1_000) / HOUR_MS
        assert ages[start - 1] / 4 <= bound_hours <= ages[start - 1] + 1e-6, f"seed {seed}, start {start}"
