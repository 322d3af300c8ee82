"""A worker of Kafka Connect that answers REST, ours or Apache Kafka's, and what a transcript keeps of an answer.

What differs from run to run is replaced: addresses, versions, moments, and all but the first line of a stack trace.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from subprocess import DEVNULL, Popen
from typing import Any, Final

import httpx

from benchmarks.brokers.connect_workers import CONNECT_VERSION, java_classes
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline
from tests.support.reference_kafka import java_command, short_run
from tests.system.conformance.kafka_scripts.transcript import COMMAND, Step, read_steps

WAIT: Final = "wait"
WAIT_S: Final = 90.0
_ANY: Final = {"worker_id": "ADDRESS", "version": "VERSION", "commit": "COMMIT", "kafka_cluster_id": "CLUSTER", "last_modified": "NOW"}
# Said in other words, or for people alone.
_LEFT_OUT: Final = frozenset({"documentation", "display_name", "order_in_group"})
_ADDRESS: Final = re.compile(r"(?:127\.0\.0\.1|localhost):\d+")
# Which classes there are changes with every one that is added.
_CHOICE: Final = re.compile(r"(; similar names:|could not be found; choose from) [^\\\"]+")


@contextmanager
def java_worker(bootstrap: str, directory: Path, settings: Mapping[str, str]) -> Iterator[str]:
    """The address of a distributed worker of Apache Kafka."""
    url = f"http://127.0.0.1:{free_port()}"
    converters = {f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")}
    topics = {
        f"{kind}.storage.topic": f"connect-{name}" for kind, name in (("config", "configs"), ("offset", "offsets"), ("status", "status"))
    }
    replicas = {f"{kind}.storage.replication.factor": "1" for kind in ("config", "offset", "status")}
    given = {
        "bootstrap.servers": bootstrap,
        # The other way looks through every class that there is.
        "plugin.discovery": "service_load",
        "group.id": "connect-cluster",
        "listeners": url,
        **converters,
        **topics,
        **replicas,
        **settings,
    }
    file = directory / "java-worker.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in given.items()))
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    command = java_command(short_run("-Xmx512m"), "ERROR", main, [str(file)], classes=Path(java_classes()), release=CONNECT_VERSION)
    with (directory / "java-worker.log").open("wb") as log, Popen(command, stdin=DEVNULL, stdout=log, stderr=log) as process:
        try:
            deadline = Deadline()
            while not _is_healthy(url):
                assert process.poll() is None, (directory / "java-worker.log").read_text()[-2000:]
                assert deadline.is_ahead, "the worker is not ready in time"
                time.sleep(0.2)
            yield url
        finally:
            process.terminate()


def _is_healthy(url: str) -> bool:
    try:
        return httpx.get(f"{url}/health", timeout=10).status_code == 200
    except httpx.TransportError:
        return False


def asked_again(text: str, url: str, directory: Path) -> list[Step]:
    """The steps of a transcript with what the worker answers now."""
    steps = read_steps(text)
    with httpx.Client(base_url=url, timeout=WAIT_S) as client:
        for step in steps:
            method, path, *body = step.line.removeprefix(COMMAND).replace("DIR", str(directory)).split(" ", 2)
            if method == WAIT:
                _await_states(client, path, body[0].split() if body else [])
                continue
            response = client.request(method, path, content=body[0] if body else None, headers={"Content-Type": "application/json"})
            step.printed = list(_told(response, directory))
    return steps


def _await_states(client: httpx.Client, connector: str, states: list[str]) -> None:
    """Of the connector, and then of its tasks."""
    deadline = Deadline()
    while True:
        status = client.get(f"/connectors/{connector}/status").json()
        found = [status["connector"]["state"], *(task["state"] for task in status["tasks"])] if "connector" in status else []
        if found == states:
            return
        assert deadline.is_ahead, f"{connector} is {found}, not {states}"
        time.sleep(0.1)


def _told(response: httpx.Response, directory: Path) -> Iterator[str]:
    location = response.headers.get("location")
    yield f"{response.status_code}{'' if location is None else f' Location: {httpx.URL(location).path}'}"
    try:
        body = response.json() if response.content else None
    except ValueError:
        yield "no JSON"
        return
    # A long list is easier to read, and to compare, line by line.
    rows: list[Any] = []
    if isinstance(body, dict) and "configs" in body:
        # Settings themselves differ a little, and have tests of their own.
        rows = [one["value"] for one in body["configs"] if one["value"]["errors"]]
        body = {name: one for name, one in body.items() if name != "configs"}
    elif isinstance(body, list):
        rows, body = body, None
    for line in [*([] if body is None else [_line(body)]), *sorted(map(_line, rows))]:
        yield line.replace(str(directory), "DIR")


def _line(value: object) -> str:
    text = json.dumps(_without_what_differs(value), sort_keys=True, ensure_ascii=False)
    return _CHOICE.sub(r"\1 ...", _ADDRESS.sub("ADDRESS", text))


def _without_what_differs(value: object, name: str = "") -> object:
    if value is not None and name in _ANY:
        return _ANY[name]
    if isinstance(value, list):
        return [_without_what_differs(one) for one in value]
    if isinstance(value, dict):
        return {key: _without_what_differs(one, key) for key, one in value.items() if key not in _LEFT_OUT}
    return value.partition("\n")[0] if isinstance(value, str) and name == "trace" else value
