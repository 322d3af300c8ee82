"""No generated history of migrations publishes a planted secret. EXCLUSION_HISTORIES sets their number for each database."""

import asyncio
import os
import re
from random import Random

import pytest

from odradek.changes.source_config import SourceScope
from odradek.client import Admin, Consumer, TopicPartition
from odradek.client.history.source_barrier import READING
from odradek.connect.cdc.repair.topics import next_records
from tests.connect.cdc.catalog.migration_histories import SECRET, SHARED_NAME, History
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import both
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.sampling import random_seed

pytestmark = [pytest.mark.timeout(900)]

HISTORIES = int(os.environ.get("EXCLUSION_HISTORIES", "6"))
HISTORIES_PER_SOURCE = 20


def migrate(shop, histories, random):
    for _ in range(3):
        for history in histories:
            if random.random() < 0.7:
                shop.sql(*history.step())


def assert_no_secret(shop, histories, broker, caplog):
    """The files do not show the values of compressed batches, so the topics are read too."""
    places = asyncio.run(topic_texts(shop))
    places["the log"] = str([vars(record) for record in caplog.records])
    for node in broker.nodes.values():
        places |= files(node.disk, "/")
    assert any(place.endswith(".log") for place in places)
    leaks = {name: place for place, text in places.items() for name in re.findall(rf"{SECRET}-(h\d+x)", text)}
    reports = [f"{leaks[history.name]}: {script(history)}" for history in histories if history.name in leaks]
    assert not reports, "\n\n".join(reports)


async def topic_texts(shop):
    """All topics, except those of the earlier sources."""
    async with Admin(shop.bootstrap) as admin, Consumer(shop.bootstrap, READING | {"isolation.level": "read_uncommitted"}) as consumer:
        topics = (await admin.describe_topics(None)).topics
        texts = {name: "" for name in topics if name.startswith(f"{shop.name}.") or not name.startswith("shop")}
        partitions = [TopicPartition(name, number) for name in texts for number in range(len(topics[name].partitions))]
        ends = await admin.log_end_offsets(partitions)
        await consumer.assign(partitions)
        while records := await next_records(consumer, ends):
            for record in records:
                texts[record.topic] += str((record.key, record.value, record.headers))
    assert any(re.search(r"v\d", text) for name, text in texts.items() if f".{shop.schema}." in name), "the values are readable"
    return texts


def files(disk, path):
    if path.endswith("index"):
        return {}
    if not disk.is_directory(path):
        return {path: disk.read_bytes(path).decode("latin1")}
    return {file: text for name in disk.list_names(path) for file, text in files(disk, os.path.join(path, name)).items()}


def script(history):
    return "\n".join(statement for statement in history.statements if " VALUES " not in statement and " WHERE " not in statement)


def decided(shop, scope, histories, tables):
    """The owner excludes or approves exactly the columns that the problems list."""
    excluded, approved = list(scope.excluded_columns), list(scope.approved_columns)
    for table in (table for history in histories for table in history.tables):
        listed = re.search(r"may have its values: (.*?)\.", tables[table.name].problem)
        secrets = {column.name for column in table.columns if column.is_secret}
        for name in listed[1].split(", ") if listed else ():
            (excluded if name in secrets else approved).append((shop.schema, table.name, name))
    return SourceScope(excluded_columns=tuple(excluded), approved_columns=tuple(approved))


@both
@pytest.mark.parametrize("first", range(0, HISTORIES, HISTORIES_PER_SOURCE))
def test_no_migration_publishes_a_secret(shop, broker, caplog, first):
    seed = random_seed()
    print("seed", seed)
    random = Random(seed)
    numbers = range(first, min(first + HISTORIES_PER_SOURCE, HISTORIES))
    histories = [History(number, random, is_postgres=shop.is_postgres) for number in numbers]
    shop.sql("CREATE SCHEMA IF NOT EXISTS elsewhere", *(statement for history in histories for statement in history.start()))
    exclusions = [(shop.schema, *column) for history in histories for column in history.exclusions]
    scope = SourceScope(excluded_columns=((SHARED_NAME,), *exclusions))
    shop.start(scope=scope)

    for phase in random.sample(["running", "stopped", "reconfigured"], 3):
        for history in histories:
            history.statements.append(f"-- {phase}")
        if phase != "running":
            shop.settled()
            shop.stop()
        migrate(shop, histories, random)
        if phase == "reconfigured":
            scope = scope._replace(excluded_columns=(*scope.excluded_columns, ("unrelated",)))
            shop.reconfigure(scope=scope)
        if phase != "running":
            shop.resume()

    tables = shop.settled()
    for history in histories:
        assert not (history.must_stay_readable and tables[history.tables[0].name].problem), script(history)
    # A new exclusion can make another table look like a copy, which needs a second decision.
    for _ in range(2):
        if (decision := decided(shop, scope, histories, tables)) != scope:
            scope = decision
            shop.stop()
            shop.reconfigure(scope=scope)
            shop.resume()
            tables = shop.settled()
    assert_no_secret(shop, histories, broker, caplog)
    shop.assert_equal(*(table.name for history in histories for table in history.tables))
