"""The response time of the console's data flow page on a cluster with many topics.

    python -m benchmarks.console_flow [TOPICS]

It exits with 1 if the 95th percentile of a topic's neighborhood exceeds the target.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final

import httpx

from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.report import machine
from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Admin
from tests.support.odradek_node import free_port

TARGET_MS: Final = 300
REQUESTS: Final = 60
PAUSE_S: Final = 0.2
WAIT_S: Final = 120
TOPICS_PER_GROUP: Final = 5
QUERIES: Final = 5
SINKS: Final = 10
NEIGHBORHOOD: Final = "flow?topic=topic-2"


def wait_for(request: Callable[[], httpx.Response], *texts: str) -> None:
    deadline_s = time.monotonic() + WAIT_S
    while time.monotonic() < deadline_s:
        with suppress(httpx.TransportError):
            if (response := request()).is_success and all(text in response.text for text in texts):
                return
        time.sleep(1)
    raise NotMeasurable(f"the platform was not ready after {WAIT_S} s")


def populate(http: httpx.Client, urls: Mapping[str, str], bootstrap: str, directory: Path, count: int) -> None:
    names = [f"topic-{number}" for number in range(count)]
    with Admin(bootstrap) as admin:
        admin.create_topics({name: NewTopic(1) for name in names}).all()
        for first in range(0, count, TOPICS_PER_GROUP):
            admin.commit_offsets(f"group-{first}", {TopicPartition(name, 0): 0 for name in names[first : first + TOPICS_PER_GROUP]})
    script = "CREATE STREAM s0 (id INT) WITH (kafka_topic='topic-0', value_format='JSON');"
    script += "".join(f"CREATE STREAM s{n + 1} WITH (kafka_topic='topic-{n + 1}') AS SELECT * FROM s{n};" for n in range(QUERIES))
    http.post(f"{urls['sql']}/ksql", json={"ksql": script}).raise_for_status()
    for name in names[:SINKS]:
        config = {"connector.class": "FileStreamSink", "topics": name, "file": str(directory / name)}
        http.put(f"{urls['connect']}/connectors/sink-of-{name}/config", json=config).raise_for_status()


def measure(http: httpx.Client, title: str, url: str) -> float:
    """Print a row of the table, and return its 95th percentile."""
    times_ms = []
    for _ in range(REQUESTS):
        time.sleep(PAUSE_S)
        response = http.get(url).raise_for_status()
        times_ms.append(response.elapsed.total_seconds() * 1_000)
    nodes, p95_ms = response.text.count("<foreignObject"), statistics.quantiles(times_ms, n=20)[-1]
    print(f"| {title} | {nodes} | {statistics.median(times_ms):.0f} | {p95_ms:.0f} | {max(times_ms):.0f} |", flush=True)
    return p95_ms


def main(count: int = 1_000) -> int:
    ports = {name: free_port() for name in ("broker", "connect", "sql", "console")}
    broker_port = ports.pop("broker")
    urls = {name: f"http://127.0.0.1:{port}" for name, port in ports.items()}
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-benchmark-")))
        command = [sys.executable, "-m", "odradek", "up", f"--data={directory / 'data'}", "--host=127.0.0.1", f"--port={broker_port}"]
        command += [f"--{name}-port={port}" for name, port in ports.items()]
        variables = os.environ | {"PYTHONPATH": str(CHECKOUT / "src"), "XDG_CONFIG_HOME": str(directory)}
        stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, env=variables)).terminate)
        http = stack.enter_context(httpx.Client(base_url=f"{urls['console']}/c/local/", timeout=WAIT_S, trust_env=False))
        for url in (f"{urls['connect']}/connectors", f"{urls['sql']}/info"):
            wait_for(partial(http.get, url))
        populate(http, urls, f"127.0.0.1:{broker_port}", directory, count)
        wait_for(partial(http.get, f"flow?topic=topic-{count - 1}"), "group-")
        wait_for(partial(http.get, NEIGHBORHOOD), f"CSAS_S{QUERIES}", f"sink-of-topic-{QUERIES}")
        print("| Data flow page | Nodes drawn | Median, ms | p95, ms | Slowest, ms |\n|---|--:|--:|--:|--:|")
        p95_ms = measure(http, "One topic's neighborhood", NEIGHBORHOOD)
        measure(http, "All pipelines", "flow")
    print(
        f"\nTime until the whole HTML has arrived, over {REQUESTS} requests. One idle node has {count:,} topics of one partition, "
        f"{count // TOPICS_PER_GROUP} groups, {QUERIES} SQL queries and {SINKS} sinks. {machine.description()}; {machine.today()}."
    )
    return int(p95_ms > TARGET_MS)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
