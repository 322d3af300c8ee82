import asyncio
import json

import pytest

from odradek.client import Admin, Producer
from odradek.sql.engines.adhoc.column_cache import ColumnCache
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.serving.reads.plans import PlanCache
from odradek.sql.serving.reads.running import QueryContext, explain_query, run_query
from odradek.testing import Kafka
from tests.support.shared_broker import NO_RETENTION


class Cluster:
    """A broker, with methods to fill topics and query them."""

    def __init__(self, kafka):
        self.kafka = kafka
        self.formats = Formats(MemoryRegistry())
        self.functions = Functions()
        self.cache = ColumnCache(64 << 20)
        self.plans = PlanCache()
        self.warnings = []
        self.columns = ()

    def fill(self, topic, values, *, partitions=1, keys=None, timestamps=None):
        self.kafka.create_topic(topic, partitions=partitions, settings={"retention.ms": -1})

        async def send():
            async with Producer(self.kafka.bootstrap) as producer:
                for index, value in enumerate(values):
                    data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
                    key, timestamp = keys and keys[index], timestamps and timestamps[index]
                    producer.send(topic, data, key=key, partition=index % partitions, timestamp_ms=timestamp)

        asyncio.run(send())

    def run(self, work, **options):
        async def connected():
            async with Admin(self.kafka.bootstrap) as admin:
                given = {"catalog": Catalog(), "formats": self.formats, "functions": self.functions, "admin": admin}
                given |= {"user": "ann", "column_cache": self.cache, "plans": self.plans}
                return await work(QueryContext(**given | options))

        return asyncio.run(connected())

    def query(self, text, **options):
        async def work(context):
            async with await run_query(parse_statement(text).query, context) as rows:
                await rows.settle()
                found = [row async for batch in rows for row in batch]
            self.warnings, self.columns = rows.warnings, rows.columns
            return found

        return self.run(work, **options)

    def explain(self, text):
        return self.run(lambda context: explain_query(parse_statement(text).query, context, analyze=True))


@pytest.fixture(scope="module")
def cluster():
    with Kafka(NO_RETENTION | {"transaction.state.log.num.partitions": "1"}) as kafka:
        yield Cluster(kafka)
