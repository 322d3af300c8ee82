"""The SQL server's CPU time per lookup by key, without authentication and with `--kafka-acls`.

python -m benchmarks.sql_access
"""

from __future__ import annotations

import http.client
import json
import statistics
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.processes import cpu_s
from benchmarks.report import machine
from odradek.sql import connect
from odradek.testing import Kafka
from odradek.web.access.access import basic_authorization
from tests.access.cluster import login, secured_cluster
from tests.support.sql_server import BROKER_SETTINGS, ServerProcess

ROUNDS: Final = 15
LOOKUPS: Final = 500
KEYS: Final = 100
SETUP: Final = f"""
CREATE STREAM s (k INT KEY, n INT) WITH (KAFKA_TOPIC='team-s', VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE TABLE t WITH (KAFKA_TOPIC='team-t') AS SELECT k, SUM(n) AS n FROM s GROUP BY k;
INSERT INTO s VALUES {", ".join(f"({key}, 1)" for key in range(KEYS))};
SELECT * FROM t;
"""


def lookup_cpu_us(server: ServerProcess, headers: dict[str, str]) -> float:
    with closing(http.client.HTTPConnection(urlsplit(server.url).netloc)) as client:
        before_s = cpu_s(server.process.pid)
        for count in range(LOOKUPS):
            client.request("POST", "/query-stream", json.dumps({"sql": f"SELECT n FROM t WHERE k = {count % KEYS};"}).encode(), headers)
            if not (text := client.getresponse().read()).endswith(b"[1]\n"):
                raise NotMeasurable(f"the server answered {text!r}")
        return (cpu_s(server.process.pid) - before_s) / LOOKUPS * 1e6


def main() -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        unsecured, cluster = stack.enter_context(Kafka(BROKER_SETTINGS)), stack.enter_context(secured_cluster(directory))
        cluster.add_team("team")
        modes = {"no authentication": [], "`--kafka-acls`": ["--kafka-acls"]}
        modes["`--kafka-acls --audit-file`"] = ["--kafka-acls", "--audit-file", str(directory / "audit.jsonl")]
        servers = []
        for number, words in enumerate(modes.values()):
            settings = {"ksql.service.id": f"s{number}_", **(cluster.client("service") if words else {})}
            server = stack.enter_context(
                ServerProcess((cluster if words else unsecured).bootstrap, directory / f"s{number}", settings, words)
            )
            with connect(server.url, user=login("team"), dialect="ksqldb") as sql:
                sql.execute(SETUP.replace("team-", f"team-{number}")).fetchall()
            servers.append((server, {"Authorization": basic_authorization(*login("team"))} if words else {}))
        rounds = [[lookup_cpu_us(*one) for one in servers] for _ in range(ROUNDS)]
    print("| Server | CPU per lookup | Ratio |\n|---|--:|--:|")
    for number, name in enumerate(modes):
        cost_us, ratio = statistics.median(one[number] for one in rounds), statistics.median(one[number] / one[0] for one in rounds)
        print(f"| {name} | {cost_us:,.0f} µs | {ratio:.2f}× |")
    print(f"\nMedians of {ROUNDS} alternating rounds of {LOOKUPS:,} lookups; {machine.description()}; {machine.today()}.")


if __name__ == "__main__":
    main()
