"""The single task in which a push query runs."""

from contextlib import ExitStack

import pytest

from odradek.client import ConsumerRecord
from odradek.sql.catalog.catalog import Catalog
from odradek.sql.ddl.commands import plan_command
from odradek.sql.formats.codecs import Formats
from odradek.sql.formats.registry import MemoryRegistry
from odradek.sql.functions.registry import Functions
from odradek.sql.planner.environment import Environment, TopicInfo
from odradek.sql.planner.insert_values import insert_records
from odradek.sql.planner.queries import plan_push
from odradek.sql.planner.topology import build
from odradek.sql.reads.push import LocalTopology
from odradek.sql.server.settings import SqlSettings
from odradek.sql.syntax.parser import parse_statement


@pytest.mark.parametrize("name", ["JSON", "AVRO"])
def test_a_stream_record_joins_the_table_rows_that_precede_it_in_the_same_batch(name):
    settings, catalog, rows = SqlSettings({}), Catalog(), []
    env = Environment(
        formats=Formats(MemoryRegistry()), functions=Functions({}), topic=lambda _: TopicInfo(1, 1), settings=settings.planning
    )
    for text in (
        f"CREATE TABLE users (id INT PRIMARY KEY, city STRING) WITH (KAFKA_TOPIC='users', FORMAT='{name}');",
        f"CREATE STREAM visits (n INT KEY, who INT) WITH (KAFKA_TOPIC='visits', FORMAT='{name}');",
    ):
        catalog = plan_command(parse_statement(text), text, catalog, env, 0).catalog
    plan = plan_push(parse_statement("SELECT n, city FROM visits JOIN users ON who = id EMIT CHANGES").query, catalog, env)
    query = build(plan, "push", settings.streams, env, log=rows.append, on_row=lambda row, _: rows.append(row))
    with ExitStack() as stack:
        local = LocalTopology(query, settings, stack)
        for time_ms, insert in enumerate(
            ("users VALUES (1, 'rome')", "visits VALUES (7, 1)", "users VALUES (1, 'oslo')", "visits VALUES (8, 1)")
        ):
            (record,) = insert_records(parse_statement(f"INSERT INTO {insert}"), catalog, env)
            local.process(record.topic, [ConsumerRecord(record.topic, 0, time_ms, time_ms, record.key, record.value, [])])
        local.flush()
    assert rows == [(7, "rome"), (8, "oslo")]
