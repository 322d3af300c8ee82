"""The speed of `odradek sql`: persistent queries and pull queries.

    python -m benchmarks.sql [--parts map,window,join,pull] [--quick] [--orders N] [--without-java]

Everything runs against one node, on the data of `benchmarks.streams`. Run it in a compiled checkout (`make compile`). A persistent query's
progress is read from its committed offsets, so it commits every second, while Kafka Streams keeps its default of 30 seconds.
"""

from __future__ import annotations

import argparse
import http.client
import json
import sys
import tempfile
import time
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from benchmarks import streams
from benchmarks.brokers import processes
from benchmarks.brokers.candidates import Broker, OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.report import machine
from odradek.base.identifiers import TopicPartition
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.client.blocking import Admin, Consumer
from odradek.sql import connect
from tests.support import reference_kafka
from tests.support.sql_server import ServerProcess

SOURCES: Final = """
CREATE STREAM order_stream (k STRING KEY, id BIGINT, `user` STRING, item STRING, category STRING, quantity BIGINT, price BIGINT,
    country STRING, status STRING, `time` BIGINT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
CREATE TABLE user_table (k STRING PRIMARY KEY, name STRING, tier STRING) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON');
"""
JOBS: Final = {
    "map": "CREATE STREAM job_map AS SELECT k, id, `user`, UCASE(category) AS category, quantity * price AS total "
    "FROM order_stream WHERE status = 'paid'",
    "window": "CREATE TABLE job_window AS SELECT k, COUNT(*) AS n, SUM(price) AS total "
    "FROM order_stream WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS) GROUP BY k",
    "join": "CREATE STREAM job_join AS SELECT o.k, id, price, name, tier FROM order_stream o JOIN user_table u ON o.k = u.k",
}
PARTS: Final = (*JOBS, "pull")
POLL_S: Final = 0.05
ROUNDS: Final = 3


class Line(NamedTuple):
    what: str
    rate: float
    baseline: str
    baseline_rate: float | None


def server(broker: Broker, directory: Path, name: str) -> ServerProcess:
    settings = {"ksql.service.id": f"{name}_", "auto.offset.reset": "earliest", "commit.interval.ms": "1000"}
    return ServerProcess(broker.address, directory / f"sql-{name}", settings)


def job_rate(broker: Broker, directory: Path, job: str, order_count: int) -> float:
    """Input records per CPU second of the server, from the first commit after a quarter of the input to the end."""
    partitions = [TopicPartition("orders", index) for index in range(streams.PARTITION_COUNT)]
    with server(broker, directory, job) as running, connect(running.url) as sql, Admin(broker.address) as admin:
        sql.execute(SOURCES)
        first = count, _ = 0, processes.cpu_s(running.process.pid)
        sql.execute(JOBS[job])
        deadline_s = time.monotonic() + streams.RUN_S_MAX

        def pause() -> None:
            if time.monotonic() > deadline_s:
                raise NotMeasurable(f"the {job} query processed {count} of {order_count} records in {streams.RUN_S_MAX:.0f} s")
            time.sleep(POLL_S)

        while not (groups := [group.group_id for group in admin.list_groups() if f"_JOB_{job.upper()}_" in group.group_id]):
            pause()
        with Consumer(broker.address, {"group.id": groups[0], "enable.auto.commit": False}) as observer:
            while (count := sum(observer.committed(partitions).values())) < order_count:
                if first[0] == 0 and count >= order_count // 4:
                    first = count, processes.cpu_s(running.process.pid)
                pause()
        return (count - first[0]) / (processes.cpu_s(running.process.pid) - first[1])


def pull(broker: Broker, directory: Path, duration_s: float) -> Line:
    """Requests per second over one HTTP/1.1 connection, in the best of a few rounds."""
    with server(broker, directory, "pull") as running, connect(running.url) as sql:
        sql.execute("CREATE SOURCE TABLE tiers (k STRING PRIMARY KEY, tier STRING) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON')")
        deadline_s = time.monotonic() + streams.RUN_S_MAX
        while len(list(sql.execute("SELECT k FROM tiers"))) < streams.USER_COUNT:
            if time.monotonic() > deadline_s:
                raise NotMeasurable("the table did not catch up with its topic")
            time.sleep(10 * POLL_S)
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
    return Line("Pull query by key, requests per second", max(pulls), "`/info`", max(infos))


def measure(part: str, broker: Broker, directory: Path, options: argparse.Namespace) -> Line:
    if part == "pull":
        return pull(broker, directory, 0.5 if options.quick else 3)
    rate = job_rate(broker, directory, part, options.orders)
    java = None if options.without_java else streams.measure(broker, directory, "java", part, "at_least_once", options.orders)
    return Line(f"{streams.JOBS[part]}, records per CPU second", rate, "Kafka Streams", None if java is None else java.records_per_cpu_s)


def measure_all(options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=options.quick))
        try:
            broker = session.cold_broker()
            streams.fill(broker, options.orders)
            print("| Measure | SQL | Compared with | Its speed | Ratio |\n|---|--:|---|--:|--:|")
            for part in options.parts:
                line = measure(part, broker, Path(directory), options)
                other = "| " if line.baseline_rate is None else f"{line.baseline_rate:,.0f} | {line.rate / line.baseline_rate:.2f}×"
                print(f"| {line.what} | {line.rate:,.0f} | {line.baseline} | {other} |", flush=True)
        finally:
            session.close()


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.sql", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--parts", type=lambda text: text.split(","), default=list(PARTS), help=f"default: {','.join(PARTS)}")
    parser.add_argument("--quick", action="store_true", help="a trial with few records, in which Java is not warm")
    parser.add_argument("--orders", type=int, help="the number of input records")
    parser.add_argument("--without-java", action="store_true", help="do not run Kafka Streams")
    options = parser.parse_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"--parts takes some of {','.join(PARTS)}")
    options.orders = options.orders or (streams.QUICK_ORDER_COUNT if options.quick else streams.ORDER_COUNT)
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"warning: {len(interpreted)} modules are not compiled, so the figures are too low", file=sys.stderr)
    try:
        measure_all(options)
    except (NotMeasurable, reference_kafka.ReferenceFailure) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"\n{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
