"""The jobs as persistent queries of a SQL server, with the commit intervals of Kafka Streams."""

from __future__ import annotations

import asyncio
import sys
from typing import Final

from benchmarks.stream_jobs.odradek_jobs import report
from odradek.sql import connect
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.serving.rest.serving import ServerOptions, serving_sql
from odradek.streams.runtime.launcher import tune_garbage_collector
from odradek.web.serving import ServerAddress

SOURCES: Final = """
CREATE STREAM order_stream (k STRING KEY, id BIGINT, `user` STRING, item STRING, category STRING, quantity BIGINT, price BIGINT,
    country STRING, status STRING, `time` BIGINT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', PARTITIONER='murmur2');
CREATE TABLE user_table (k STRING PRIMARY KEY, name STRING, tier STRING)
    WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON', PARTITIONER='murmur2', PRELOAD=FALSE);
"""
_TOTALS: Final = "COUNT(*) AS n, SUM(price) AS total FROM order_stream WINDOW TUMBLING"
QUERIES: Final = {
    "map": "SELECT k, id, `user`, UCASE(category) AS category, quantity * price AS total FROM order_stream WHERE status = 'paid'",
    "window": f"SELECT k, {_TOTALS} (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS) GROUP BY k",
    "regroup": f"SELECT item, {_TOTALS} (SIZE 1 MINUTE, GRACE PERIOD 1 HOUR) GROUP BY item",
    "join": "SELECT o.k, id, price, name, tier FROM order_stream o JOIN user_table u ON o.k = u.k",
}


def create_query(url: str, job: str, output: str) -> None:
    kind = "TABLE" if "GROUP BY" in QUERIES[job] else "STREAM"
    with connect(url, dialect="ksqldb") as sql:
        sql.execute(SOURCES)
        sql.execute(f"CREATE {kind} job WITH (KAFKA_TOPIC='{output}') AS {QUERIES[job]}")


async def main(arguments: list[str]) -> None:
    bootstrap, job, guarantee, directory, output = arguments[:5]
    settings = {"bootstrap.servers": bootstrap, "state.dir": directory, "ksql.service.id": f"{output}_", "auto.offset.reset": "earliest"}
    settings |= {"processing.guarantee": guarantee, "commit.interval.ms": "30000" if guarantee == "at_least_once" else "100"}
    async with serving_sql(SqlSettings(settings), ServerOptions(address=ServerAddress("127.0.0.1", 0))) as server:
        tune_garbage_collector()
        await asyncio.to_thread(create_query, server.url, job, output)
        while not (running := [runner.running for runner in server.engine.queries.runners.values() if runner.running]):
            await asyncio.sleep(0.02)
        await report(running[0].instance, list(map(int, arguments[5:])))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
