"""The registry's CPU time per schema lookup, with and without `--kafka-acls`.

    python -m benchmarks.registry_access

Two registries serve one topic, and get the same requests in alternating rounds. The user has a prefixed ACL.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import httpx

from benchmarks.brokers import processes
from benchmarks.load.http_requests import run_http_load
from benchmarks.report import machine
from benchmarks.schema_registry import OWN
from odradek.cli.context.store import Contexts, contexts_path, write_contexts
from odradek.web.access.access import basic_authorization
from tests.access.cluster import login, secured_cluster
from tests.support.odradek_node import free_port

SCHEMAS: Final = 200
ROUNDS: Final = 11
ROUND_S: Final = 1.0


@contextmanager
def _registry(*words: str) -> Iterator[tuple[int, int]]:
    port = free_port()
    with subprocess.Popen([*OWN, "registry", "--context=service", f"--port={port}", *words], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline(), "the registry did not start"
            yield process.pid, port
        finally:
            process.terminate()


def _microseconds(process_id: int, port: int) -> float:
    paths, header = [f"/schemas/ids/{one + 1}" for one in range(SCHEMAS)], f"Authorization: {basic_authorization(*login('shop'))}\r\n"
    cpu_s = processes.cpu_s(process_id)
    outcome = run_http_load(port, paths, connections=10, seconds=ROUND_S, headers=header)
    return (processes.cpu_s(process_id) - cpu_s) * 1e6 / outcome.responses_total


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, secured_cluster(Path(directory)) as cluster:
        os.environ["XDG_CONFIG_HOME"] = directory
        write_contexts(contexts_path(os.environ), Contexts().with_context("service", cluster.client("service")))
        cluster.add_team("shop")
        with _registry("--kafka-acls") as secured, httpx.Client(auth=login("shop"), trust_env=False, timeout=60) as client:
            for number in range(SCHEMAS):
                schema = json.dumps({"type": "record", "name": f"Order{number}", "fields": [{"name": "id", "type": "long"}]})
                client.post(
                    f"http://127.0.0.1:{secured[1]}/subjects/shop-{number}-value/versions", json={"schema": schema}
                ).raise_for_status()
            with _registry() as unsecured:
                rounds = [(_microseconds(*unsecured), _microseconds(*secured)) for _ in range(ROUNDS)]
    ratios, (without, with_acls) = [after / before for before, after in rounds], map(statistics.median, zip(*rounds, strict=True))
    print(f"{machine.description()}: {without:.1f} µs without ACLs, {with_acls:.1f} µs with them")
    print(f"ratio: {statistics.median(ratios):.3f} ({min(ratios):.3f} to {max(ratios):.3f})")


if __name__ == "__main__":
    main()
