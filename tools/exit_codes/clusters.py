"""Three clusters in trouble, each run by one version of the source.

- `dead`: the brokers and all services refuse connections.
- `denied`: the user authenticates, but has no ACLs, and the services answer with status 403.
- `damaged`: broker 3 is down. `orders-0` is offline, `customers-0` is under-replicated, and a connector has failed.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Final

import httpx

from odradek.base.identifiers import TopicPartition
from odradek.client import NewTopic
from odradek.client.blocking import Admin, Producer
from odradek.supervisor.free_ports import free_node_ports, free_server_port
from odradek.supervisor.node_defaults import controller_port

HOST: Final = "127.0.0.1"
WAIT_S: Final = 120
# The path that answers once a service is ready.
SERVICES: Final = {"registry": "subjects", "connect": "connectors", "sql": "info"}
CONNECTOR: Final = "orders-to-search"
SCHEMA: Final = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
_SMALL_INTERNAL_TOPICS: Final = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
_SETTINGS: Final = {f"{topic}.num.partitions": "1" for topic in _SMALL_INTERNAL_TOPICS} | {"group.initial.rebalance.delay.ms": "0"}
_PLAIN: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"


@dataclass(frozen=True)
class Cluster:
    """`ports` has those of `broker`, of each service, and of `dead`, which refuses connections."""

    ports: Mapping[str, int]
    client_settings: Mapping[str, str] = field(default_factory=dict)
    # A stopped node's data directory with a corrupt segment.
    damaged_data: Path | None = None

    def address(self, name: str) -> str:
        return f"{HOST}:{self.ports[name]}"


def environment_for(source: Path) -> dict[str, str]:
    """No variable of the caller may select a real cluster. The bytecode cache saves compiling the release in each process."""
    kept = {name: value for name, value in os.environ.items() if name in ("PATH", "TMPDIR", "ODRADEK_PURE")}
    return kept | {"PYTHONPATH": str(source)}


def properties(settings: Mapping[str, object]) -> str:
    return "".join(f"{name}={value}\n" for name, value in settings.items())


@contextmanager
def dead(source: Path, folder: Path, services: Collection[str]) -> Iterator[Cluster]:
    with _refusing_port() as port:
        yield Cluster(dict.fromkeys(("broker", "dead", *SERVICES), port))


@contextmanager
def denied(source: Path, folder: Path, services: Collection[str]) -> Iterator[Cluster]:
    port = free_node_ports(2)
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "listeners": f"SASL_PLAINTEXT://{HOST}:{port},PLAINTEXT://{HOST}:{port + 1},CONTROLLER://{HOST}:{controller_port(port)}",
        "controller.quorum.bootstrap.servers": f"{HOST}:{controller_port(port)}",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{_PLAIN} user_guest="a-test-password";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        # This is the node's own principal.
        "super.users": "User:ANONYMOUS",
        **{f"{topic}.replication.factor": 1 for topic in _SMALL_INTERNAL_TOPICS},
    }
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{_PLAIN} username="guest" password="a-test-password";',
    }
    with (
        _node(source, folder, settings, "--standalone", "-t", "5L6g3nShT-eMCtK--X86sw"),
        _refusing_port() as dead_port,
        _forbidding_server() as service_port,
    ):
        _wait_until(lambda: _is_listening(port + 1), folder)
        with Admin(f"{HOST}:{port + 1}") as admin:
            admin.create_topics({"orders": NewTopic(1, 1)}).all()
        yield Cluster({"broker": port, "dead": dead_port} | dict.fromkeys(SERVICES, service_port), login)


@contextmanager
def damaged(source: Path, folder: Path, services: Collection[str]) -> Iterator[Cluster]:
    """The services that are not in `services` refuse connections."""
    with ExitStack() as stack:
        port = free_node_ports(2)
        dead_port = stack.enter_context(_refusing_port())
        ports = {"broker": port, "stopped broker": port + 1, "controller": controller_port(port), "dead": dead_port}
        for name in SERVICES:
            ports[name] = free_server_port(HOST, ports.values()) if name in services else dead_port
        cluster = Cluster(ports, damaged_data=folder / "node-3")
        options = [f"--set={name}={value}" for name, value in _SETTINGS.items()] + [f"--{name}-port={ports[name]}" for name in services]
        stack.enter_context(_started(source, folder, "up", "--data=node-1", f"--port={port}", *options))
        _wait_until(lambda: _is_listening(port), folder)
        for name in services:
            _wait_until(lambda name=name: _answers(f"http://{cluster.address(name)}/{SERVICES[name]}"), folder)
        _fill_services(cluster, services, folder)
        _lose_broker(source, folder, cluster)
        stack.enter_context(_refusing_port(port + 1))
        yield cluster


KINDS: Final = {"dead": dead, "denied": denied, "damaged": damaged}


def _fill_services(cluster: Cluster, services: Collection[str], folder: Path) -> None:
    with httpx.Client(timeout=WAIT_S, trust_env=False) as http:
        if "registry" in services:
            http.post(f"http://{cluster.address('registry')}/subjects/orders-value/versions", json={"schema": SCHEMA}).raise_for_status()
        if "connect" in services:
            url = f"http://{cluster.address('connect')}/connectors/{CONNECTOR}"
            # The task fails, because its converter cannot read the record.
            with Producer(cluster.address("broker")) as producer:
                producer.send("unreadable", b"not JSON")
            config = {"connector.class": "FileStreamSink", "topics": "unreadable", "file": str(folder / "sink.txt")}
            http.put(f"{url}/config", json=config | {"value.converter": "org.apache.kafka.connect.json.JsonConverter"}).raise_for_status()
            _wait_until(lambda: "FAILED" in http.get(f"{url}/status").text, folder)


def _lose_broker(source: Path, folder: Path, cluster: Cluster) -> None:
    settings = {
        "process.roles": "broker",
        "node.id": 3,
        "listeners": f"PLAINTEXT://{cluster.address('stopped broker')}",
        "controller.quorum.bootstrap.servers": cluster.address("controller"),
    }
    with Admin(cluster.address("broker")) as admin:
        # The first commit creates the offsets topic, which must not be on the lost broker.
        admin.create_topics({"lines": NewTopic(1, 1)}).all()
        admin.commit_offsets("billing", {TopicPartition("lines", 0): 0})
        with _node(source, folder, settings, "-t", admin.describe_cluster().cluster_id):
            _wait_until(lambda: 3 in admin.describe_topics([]).brokers, folder)
            admin.create_topics({"orders": NewTopic(assignments=[[3], [1]]), "customers": NewTopic(assignments=[[1, 3]])}).all()
            with Producer(cluster.address("broker")) as producer:
                for partition in (0, 1):
                    producer.send("orders", b'{"id": 1, "amount": 150}', partition=partition)
            admin.commit_offsets("readers", {TopicPartition("orders", partition): 0 for partition in (0, 1)})
        _wait_until(lambda: 3 not in admin.describe_topics([]).brokers, folder)
    (segment,) = folder.glob("node-3/orders-0/*.log")
    segment.write_bytes(segment.read_bytes()[:-4] + b"oops")


@contextmanager
def _node(source: Path, folder: Path, settings: Mapping[str, object], *format_options: str) -> Iterator[None]:
    name = f"node-{settings['node.id']}"
    common = {"controller.listener.names": "CONTROLLER", "log.dirs": name}
    (folder / f"{name}.properties").write_text(properties({**_SETTINGS, **common, **settings}))
    with _started(source, folder, "storage", "format", "-c", f"{name}.properties", *format_options) as formatting:
        if formatting.wait(WAIT_S) != 0:
            raise _not_ready(folder)
    with _started(source, folder, "start", f"{name}.properties"):
        yield


@contextmanager
def _started(source: Path, folder: Path, *words: str) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, "-m", "odradek", *words]
    environment = environment_for(source) | dict.fromkeys(("HOME", "TMPDIR"), str(folder))
    with (
        (folder / "cluster.log").open("ab") as log,
        subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(WAIT_S)
            finally:
                process.kill()


@contextmanager
def _refusing_port(port: int = 0) -> Iterator[int]:
    """A socket that is bound but does not listen keeps other programs from the port."""
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, port != 0)
        reserved.bind((HOST, port))
        yield reserved.getsockname()[1]


class _Forbidden(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = json.dumps({"error_code": 40301, "message": "User:guest is not authorized"}).encode()
        self.send_response(403)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    def log_message(self, format: str, *arguments: object) -> None:
        pass


@contextmanager
def _forbidding_server() -> Iterator[int]:
    with ThreadingHTTPServer((HOST, 0), _Forbidden) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def _answers(url: str) -> bool:
    try:
        return httpx.get(url, timeout=WAIT_S, trust_env=False, verify=False).is_success
    except httpx.TransportError:
        return False


def _wait_until(condition: Callable[[], bool], folder: Path) -> None:
    deadline_s = time.monotonic() + WAIT_S
    while not condition():
        if time.monotonic() > deadline_s:
            raise _not_ready(folder)
        time.sleep(0.2)


def _not_ready(folder: Path) -> RuntimeError:
    return RuntimeError(f"the cluster did not become ready:\n{(folder / 'cluster.log').read_text()[-3000:]}")
