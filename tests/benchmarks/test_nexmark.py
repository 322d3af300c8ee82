"""The views of the Nexmark benchmark compute DuckDB's results from its records."""

from collections import Counter
from datetime import datetime, timedelta
from itertools import islice

import pytest

from benchmarks import nexmark
from benchmarks.view_jobs.nexmark_queries import QUERIES
from odradek.sql.language.dialect import Dialect
from odradek.sql.testing.engine import MemoryEngine
from tests.sql.engines.views.event_time.test_watermarks import selected_rows


def stored(value):
    return (value - datetime(1970, 1, 1)) // timedelta(microseconds=1) if isinstance(value, datetime) else value


@pytest.mark.parametrize("name", QUERIES)
def test_a_view_has_the_expected_rows_after_a_round(name):
    job, engine = QUERIES[name].job, MemoryEngine(Dialect(True, "UTC").settings)
    for stream in job.inputs:
        engine.run(f"CREATE STREAM {stream.name} ({stream.columns}) WITH (KAFKA_TOPIC = '{stream.name}', FORMAT = 'JSON')")
    engine.run(f"CREATE MATERIALIZED VIEW v AS {job.query}")

    for added in islice(nexmark.rounds_of(name, 400), 2):
        for stream, values in added.values.items():
            for value in values:
                engine.produce(stream.name, None, value, engine.now_ms)
        assert Counter(selected_rows(engine, "V")) == Counter(tuple(map(stored, row)) for row in added.expected.elements())

    assert added.expected
    assert engine.failures == []
