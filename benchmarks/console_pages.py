"""The response time and the console's CPU time for each main page, on a cluster with many topics and groups.

    python -m benchmarks.console_pages [TOPICS]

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
from itertools import batched
from pathlib import Path
from typing import Final

import httpx

from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.processes import cpu_s
from benchmarks.report import machine
from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Admin
from tests.support.odradek_node import free_port

TARGET_MS: Final = 300
REQUESTS: Final = 20
PAUSE_S: Final = 0.1
WAIT_S: Final = 300
TOPICS_PER_GROUP: Final = 5
QUERIES: Final = 5
SINKS: Final = 10
NEIGHBORHOOD: Final = "flow?topic=topic-2"
PAGES: Final = {
    "Overview": "",
    "Data flow of one topic": NEIGHBORHOOD,
    "Data flow of all pipelines": "flow",
    "Topics": "topics",
    "A topic's records": "topic/topic-2/records",
    "A topic's consumers": "topic/topic-2/consumers",
    "Groups": "groups",
    "A group": "group?id=group-0",
    "Connect": "connect",
    "SQL": "sql",
    "Operations": "operations",
}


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
        for batch in batched(names, 500, strict=False):
            admin.create_topics({name: NewTopic(1) for name in batch}).all()
        for first in range(0, count, TOPICS_PER_GROUP):
            admin.commit_offsets(f"group-{first}", {TopicPartition(name, 0): 0 for name in names[first : first + TOPICS_PER_GROUP]})
    script = "CREATE STREAM s0 (id INT) WITH (kafka_topic='topic-0', value_format='JSON');"
    script += "".join(f"CREATE STREAM s{n + 1} WITH (kafka_topic='topic-{n + 1}') AS SELECT * FROM s{n};" for n in range(QUERIES))
    http.post(f"{urls['sql']}/ksql", json={"ksql": script}).raise_for_status()
    for name in names[:SINKS]:
        config = {"connector.class": "FileStreamSink", "topics": name, "file": str(directory / name)}
        http.put(f"{urls['connect']}/connectors/sink-of-{name}/config", json=config).raise_for_status()


def measure(http: httpx.Client, title: str, url: str, console_id: int) -> float:
    """Print a row of the table, and return its 95th percentile."""
    times_ms, cpu_times_ms = [], []
    for _ in range(REQUESTS):
        time.sleep(PAUSE_S)
        before_s = cpu_s(console_id)
        response = http.get(url).raise_for_status()
        cpu_times_ms.append((cpu_s(console_id) - before_s) * 1_000)
        times_ms.append(response.elapsed.total_seconds() * 1_000)
    p95_ms = statistics.quantiles(times_ms, n=20, method="inclusive")[-1]
    print(f"| {title} | {statistics.median(cpu_times_ms):.0f} | {statistics.median(times_ms):.0f} | {p95_ms:.0f} |", flush=True)
    return p95_ms


def start(stack: ExitStack, directory: Path, *words: str) -> int:
    """Run a server until the stack ends, and return its process id."""
    variables = os.environ | {"PYTHONPATH": str(CHECKOUT / "src"), "XDG_CONFIG_HOME": str(directory)}
    command = [sys.executable, "-m", "odradek", *words, "--host=127.0.0.1"]
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, env=variables))
    stack.callback(process.terminate)
    return process.pid


def main(count: int = 5_000) -> int:
    ports = {name: free_port() for name in ("broker", "connect", "sql", "console")}
    urls = {name: f"http://127.0.0.1:{port}" for name, port in ports.items()}
    bootstrap = f"127.0.0.1:{ports['broker']}"
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-benchmark-")))
        service_ports = [f"--{name}-port={ports[name]}" for name in ("connect", "sql")]
        start(stack, directory, "up", f"--data={directory / 'data'}", f"--port={ports['broker']}", *service_ports)
        # A refresh waits for every panel, whereas the first response of a page omits the slow ones.
        http = httpx.Client(base_url=f"{urls['console']}/c/local/", headers={"x-refresh": "1"}, timeout=WAIT_S, trust_env=False)
        stack.enter_context(http)
        for url in (f"{urls['connect']}/connectors", f"{urls['sql']}/info"):
            wait_for(partial(http.get, url))
        populate(http, urls, bootstrap, directory, count)
        services = [f"--{name}={urls[name]}" for name in ("connect", "sql")]
        console_id = start(stack, directory, "console", "-b", bootstrap, f"--port={ports['console']}", *services)
        wait_for(partial(http.get, f"flow?topic=topic-{count - 1}"), "group-")
        wait_for(partial(http.get, NEIGHBORHOOD), f"CSAS_S{QUERIES}", f"sink-of-topic-{QUERIES}")
        print("| Page | Console's CPU time, ms | Median, ms | p95, ms |\n|---|--:|--:|--:|")
        p95s_ms = {url: measure(http, title, url, console_id) for title, url in PAGES.items()}
    print(
        f"\nTime until the whole HTML has arrived, over {REQUESTS} requests. One idle node has {count:,} topics of one partition, "
        f"{count // TOPICS_PER_GROUP:,} groups, {QUERIES} SQL queries and {SINKS} sinks. {machine.description()}; {machine.today()}."
    )
    return int(p95s_ms[NEIGHBORHOOD] > TARGET_MS)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
