"""The memory and the CPU time of one large database transaction in a view with CONSISTENCY = 'TRANSACTION'.

    python -m benchmarks.views_transaction [--rows 1000000]

The benchmark writes Debezium's records itself. Each row changes the result, and lookups meanwhile must find all rows or none.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from benchmarks.streams import node_with_input, working_cpu_s
from benchmarks.topics import create_topic
from benchmarks.view_jobs.engines import peak_mib
from odradek.client.blocking import Producer
from odradek.sql import connect
from tests.support.sql_server import ServerProcess

TABLE: Final = "shop.public.accounts"
LOG: Final = "shop.transaction"
ROWS_PER_SEND: Final = 10_000
TIMEOUT_S: Final = 1_800
EVENT: Final = (
    b'{"op":"c","before":null,"after":{"id":%d,"cents":100,"owner":"customer-%d@example.com"},'
    b'"source":{"schema":"public","table":"accounts"},"transaction":{"id":"1:1","total_order":%d}}'
)
SCRIPT: Final = f"""
    CREATE TABLE accounts (id INT PRIMARY KEY, cents INT, owner STRING) WITH (KAFKA_TOPIC='{TABLE}', FORMAT='JSON', ENVELOPE='DEBEZIUM');
    CREATE MATERIALIZED VIEW balances WITH (CONSISTENCY = 'TRANSACTION') AS SELECT id, owner, cents * 2 AS cents FROM accounts;
    REFRESH MATERIALIZED VIEW balances"""


def write_transaction(producer: Producer, row_count: int) -> None:
    producer.send(LOG, b'{"status":"BEGIN","id":"1:0"}')
    for first in range(0, row_count, ROWS_PER_SEND):
        ids = range(first, min(first + ROWS_PER_SEND, row_count))
        producer.send_many(TABLE, [EVENT % (one, one, one + 1) for one in ids], keys=[b'{"id":%d}' % one for one in ids])
    counts = [{"data_collection": "public.accounts", "event_count": row_count}]
    producer.send(LOG, json.dumps({"status": "END", "id": "1:2", "data_collections": counts}).encode())
    producer.flush()


def measure(row_count: int) -> str:
    with (
        node_with_input(order_count=0) as (broker, directory),
        ServerProcess(broker.address, directory / "sql") as server,
        connect(server.url, dialect="ksqldb") as sql,
        Producer(broker.address) as producer,
    ):
        create_topic(broker, TABLE, 3, {"cleanup.policy": "compact"})
        create_topic(broker, LOG, 1)
        sql.execute(SCRIPT)
        start_cpu_s, deadline_s = working_cpu_s(server.process.pid), time.monotonic() + TIMEOUT_S
        write_transaction(producer, row_count)
        while (
            not (found := list(sql.execute(f"SELECT id FROM balances WHERE id IN (0, {row_count - 1})"))) and time.monotonic() < deadline_s
        ):
            time.sleep(0.5)
        cpu_s, memory_mib = working_cpu_s(server.process.pid) - start_cpu_s, peak_mib(server.process.pid)
        if len(found) != 2 or list(sql.execute("SELECT COUNT(*) FROM balances")) != [(row_count,)]:
            raise NotMeasurable("the view did not show the whole transaction")
    return f"A transaction of {row_count:,} rows took {cpu_s:.0f} CPU seconds, and the server's peak memory was {memory_mib:.0f} MiB."


def main() -> int:
    parser = argparse.ArgumentParser("benchmarks.views_transaction", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rows", type=int, default=1_000_000)
    try:
        print(f"{measure(parser.parse_args().rows)}\n\n{machine.description()}; {machine.today()}.")
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
