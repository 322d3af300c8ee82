"""The single task in which a push query runs."""

from contextlib import ExitStack

import pytest

from odradek.client import ConsumerRecord
from odradek.sql.engines.streaming.environment import Environment, TopicInfo
from odradek.sql.engines.streaming.insert_values import insert_records
from odradek.sql.engines.streaming.queries import plan_push
from odradek.sql.engines.streaming.topology import build
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.serving.reads.push import LocalTopology


@pytest.mark.parametrize("name", ["JSON", "AVRO"])
def test_a_stream_record_joins_the_table_rows_that_precede_it_in_the_same_batch(name):
    settings, catalog, rows = SqlSettings({"ksql.dialect": "ksqldb"}), Catalog(), []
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
        local = LocalTopology(query, settings, (), stack)
        for time_ms, insert in enumerate(
            ("users VALUES (1, 'rome')", "visits VALUES (7, 1)", "users VALUES (1, 'oslo')", "visits VALUES (8, 1)")
        ):
            (record,) = insert_records(parse_statement(f"INSERT INTO {insert}"), catalog, env)
            local.process(record.topic, [ConsumerRecord(record.topic, 0, time_ms, time_ms, record.key, record.value, [])])
        local.flush()
    assert rows == [(7, "rome"), (8, "oslo")]
