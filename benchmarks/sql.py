"""The speed of pull queries, compared with the same server's `/info`. `benchmarks.streams` measures persistent queries.

python -m benchmarks.sql [--quick]
"""

from __future__ import annotations

import argparse
import http.client
import json
import sys
import time
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from benchmarks import streams
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from odradek.sql import connect
from tests.support.sql_server import ServerProcess

POLL_S: Final = 0.5
ROUNDS: Final = 3


def pull(broker: Broker, directory: Path, duration_s: float) -> tuple[float, float]:
    """Pull queries and `/info` requests per second over one HTTP/1.1 connection, in the best of a few rounds."""
    with (
        ServerProcess(broker.address, directory / "sql", {"auto.offset.reset": "earliest", "ksql.dialect": "ksqldb"}) as running,
        connect(running.url) as sql,
    ):
        sql.execute("CREATE SOURCE TABLE tiers (k STRING PRIMARY KEY, tier STRING) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON')")
        deadline_s = time.monotonic() + streams.RUN_S_MAX
        while len(list(sql.execute("SELECT k FROM tiers"))) < streams.USER_COUNT:
            if time.monotonic() > deadline_s:
                raise NotMeasurable("the table did not catch up with its topic")
            time.sleep(POLL_S)
        client = http.client.HTTPConnection(urlsplit(running.url).netloc)

        def rate(*, is_pull: bool) -> float:
            count, start_s = 0, time.monotonic()
            while (elapsed_s := time.monotonic() - start_s) < duration_s:
                key = f"user-{count % streams.USER_COUNT:05}"
                if is_pull:
                    body = json.dumps({"sql": f"SELECT * FROM tiers WHERE k = '{key}';"}).encode()
                    client.request("POST", "/query-stream", body, {"Content-Type": "application/json"})
                else:
                    client.request("GET", "/info")
                response = client.getresponse()
                text = response.read().decode()
                if response.status != 200 or (is_pull and key not in text):
                    raise NotMeasurable(f"the server answered {response.status}: {text}")
                count += 1
            return count / elapsed_s

        pulls, infos = zip(*((rate(is_pull=True), rate(is_pull=False)) for _ in range(ROUNDS)), strict=True)
        client.close()
    return max(pulls), max(infos)


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.sql", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="a trial with short rounds")
    duration_s = 0.5 if parser.parse_args().quick else 3
    try:
        with streams.node_with_input(order_count=0) as (broker, directory):
            pulls, infos = pull(broker, directory, duration_s)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"| Pull queries by key | `/info` | Ratio |\n|--:|--:|--:|\n| {pulls:,.0f} | {infos:,.0f} | {pulls / infos:.2f}× |\n")
    print(f"Requests per second over one HTTP/1.1 connection, in the best of {ROUNDS} rounds. The table has {streams.USER_COUNT:,} rows.")
    print(f"{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
