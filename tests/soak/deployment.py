"""The processes of the soak test: examples/pipeline on three nodes with mTLS, an Iceberg table, and a mirror to a fourth node."""

import hashlib
import json
import os
import re
import secrets
import signal
import socket
import subprocess
import sys
from contextlib import suppress

import httpx

from odradek.cli.main import main
from tests.soak.database import Database
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port
from tests.support.pipeline import BROKER, DATABASE, EXAMPLE, REGISTRY, connector_config
from tests.support.polling import wait_until

NODES = ("node-1", "node-2", "node-3")
SERVICES = ("registry", "connect", "streams", "sql", "mirror")
TIMEOUT_S = 300
CHANGES, ENTRIES = "shop.public.orders", "entries"


class Deployment:
    def __init__(self, directory):
        self.directory, self.processes = directory, {}
        names = (*NODES, "west")
        self.ports = {name: free_port() for name in (*names, *(f"{one}-controller" for one in names), *SERVICES, "database")}
        self.database = Database(directory / "database", self.ports["database"])
        self.bootstrap = ",".join(map(self.address, NODES))
        self.client = {"security.protocol": "SSL", **self._stores("client")}
        self.authority = Authority()
        self.http = httpx.Client(timeout=120, trust_env=False, limits=httpx.Limits(max_keepalive_connections=0))
        self._token = secrets.token_hex()
        self.http.headers["Authorization"] = f"Bearer {self._token}"
        homes = dict.fromkeys(("XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME", "TMPDIR"), str(directory / "home"))
        self._environment = os.environ | homes | {"ODRADEK_CONTEXT": "east"}
        (directory / "home").mkdir()

    def address(self, name):
        return f"127.0.0.1:{self.ports[name]}"

    def url(self, name):
        return f"http://{self.address(name)}"

    def set_up(self):
        self.trust(self.authority)
        self.issue_certificates()
        self._write_files()
        self.database.start()
        self.database.query((self.directory / "orders.sql").read_text().partition("\n")[2])
        self.start(*NODES, "west")
        self.run(f"context add east -b {self.bootstrap} --config client.properties")
        self.run(f"topic create {CHANGES} ledger-dlq --partitions 3")
        self.run(f"topic create {ENTRIES} --partitions 3 --set odradek.iceberg.enable=true")
        self.start_services()
        connector = connector_config(self.ports["database"]) | {"snapshot.mode": "when_needed", "topic.repair": "false"}
        connector["value.converter.schema.registry.url"] = self.url("registry")
        wait_until(lambda: self.http.put(f"{self.url('connect')}/connectors/orders/config", json=connector).is_success, "the connector")
        wait_until(lambda: "entries-value" in self.http.get(f"{self.url('registry')}/subjects").text, "an entry", timeout_s=TIMEOUT_S)
        self.sql("SET 'auto.offset.reset' = 'earliest';" + (EXAMPLE / "platform/revenue.sql").read_text())

    def close(self):
        self.kill(*self.processes)
        self.database.close()
        self.http.close()

    # Processes

    def start(self, *names):
        offsets = {name: len(self.log(name)) for name in names}
        for name in names:
            with (self.directory / f"{name}.log").open("a") as log:
                self.processes[name] = subprocess.Popen(**self._invocation(self._line(name)), stdout=log, stderr=log, process_group=0)
        wait_until(lambda: all(self._has_started(*one) for one in offsets.items()), f"the start of {names}", timeout_s=TIMEOUT_S)

    def start_services(self):
        self.start(SERVICES[0])
        self.start(*SERVICES[1:])

    def stop(self, *names):
        for name in names:
            self.processes[name].terminate()
        for name in names:
            assert self.processes[name].wait(TIMEOUT_S) == 0, f"{name} did not stop cleanly: {self.log(name)[-2_000:]}"
            del self.processes[name]

    def kill(self, *names):
        for name in names:
            process = self.processes.pop(name)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def check_running(self):
        for name, process in self.processes.items():
            assert process.poll() is None, f"{name} has exited: {self.log(name)[-2_000:]}"

    def log(self, name):
        path = self.directory / f"{name}.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def run(self, line):
        done = subprocess.run(**self._invocation(line), capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        assert done.returncode == 0, f"odradek {line}: {done.stderr}"

    def sql(self, statements):
        response = self.http.post(f"{self.url('sql')}/ksql", json={"ksql": statements})
        if not response.is_success:
            raise httpx.HTTPError(f"{statements} failed: {response.text}")
        return response.json()

    def _invocation(self, line):
        command = [sys.executable, "-m", "odradek", *line.split()]
        return {"args": command, "cwd": self.directory, "env": self._environment, "stdin": subprocess.DEVNULL}

    def _line(self, name):
        port = self.ports[name]
        listen = f"--host 127.0.0.1 --port {port}"
        others = f"--registry {self.url('registry')} --connect {self.url('connect')}"
        return {
            "registry": f"registry {listen}",
            "connect": f"connect run {listen} --set offset.storage.partitions=2 --set status.storage.partitions=2",
            "streams": f"streams run ledger.py --listen {port} --config client.properties --set session.timeout.ms=15000",
            "sql": f"sql serve {listen} {others} --state-dir data/sql --users users.json",
            "mirror": f"mirror run mirror.properties --metrics-port {port}",
        }.get(name, f"start {name}.properties")

    def _has_started(self, name, log_offset):
        self.check_running()
        if name not in SERVICES:
            return "Odradek serves Kafka clients" in self.log(name)[log_offset:]
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.ports[name])) == 0

    # Files

    def trust(self, *authorities):
        self._replace("ca.pem", "".join(one.pem() for one in authorities))

    def issue_certificates(self):
        for name in ("node", "client"):
            self._replace(f"{name}.pem", self.authority.issue(name).pem())

    def _replace(self, name, text):
        (self.directory / "next").write_text(text)
        (self.directory / "next").replace(self.directory / name)

    def _stores(self, name):
        return {"ssl.keystore.location": f"{self.directory}/{name}.pem", "ssl.truststore.location": f"{self.directory}/ca.pem"}

    def _write_properties(self, name, settings):
        self._replace(f"{name}.properties", "".join(f"{key}={value}\n" for key, value in settings.items()))

    def _write_files(self):
        ports = {DATABASE: "database", REGISTRY: "registry", BROKER: NODES[0]}
        for path in EXAMPLE.glob("*.*"):
            text = re.sub(r"\b\d{4}\b", lambda found: str(self.ports.get(ports.get(int(found[0])), found[0])), path.read_text())
            self._replace(path.name, text)
        token = {"username": "soak", "sha256": hashlib.sha256(self._token.encode()).hexdigest()}
        permission = {"username": "soak", "operation": "Write", "resource": ".*"}
        self._replace("users.json", json.dumps({"users": [], "tokens": [token], "permissions": [permission]}))
        client = self.client | {"bootstrap.servers": self.bootstrap}
        self._write_properties("client", client)
        flow = {"clusters": "east,west", "west.bootstrap.servers": self.address("west"), "east->west.enabled": "true", "topics": ENTRIES}
        flow["config.properties.exclude"] = "odradek.*,min.insync.replicas"
        self._write_properties("mirror", flow | {"allow.open.target": "true"} | {f"east.{key}": value for key, value in client.items()})
        tables = {"warehouse": self.directory / "data/tables", "commit.interval.ms": 5_000, "registry": self.url("registry")}
        east = {f"odradek.iceberg.{key}": value for key, value in tables.items()} | self._stores("node") | {"ssl.client.auth": "required"}
        self._format(NODES, "SSL", east | {"min.insync.replicas": 2})
        self._format(["west"], "PLAINTEXT", {"transaction.state.log.min.isr": 1})

    def _format(self, names, protocol, more):
        voters = {node_id: self.address(f"{name}-controller") for node_id, name in enumerate(names, 1)}
        for node_id, name in enumerate(names, 1):
            settings = {
                "process.roles": "broker,controller",
                "node.id": node_id,
                "log.dirs": self.directory / "data" / name,
                "listeners": f"CLIENTS://{self.address(name)},CONTROLLER://{voters[node_id]}",
                "listener.security.protocol.map": f"CLIENTS:{protocol},CONTROLLER:{protocol}",
                "inter.broker.listener.name": "CLIENTS",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(f"{one}@{address}" for one, address in voters.items()),
                "group.initial.rebalance.delay.ms": 0,
                # A late leader change starts an Iceberg process, and deleted topics keep their files for a while. Neither is a leak.
                "leader.imbalance.check.interval.seconds": 60,
                "log.segment.delete.delay.ms": 1_000,
                **{f"{kind}.replication.factor": len(names) for kind in ("default", "offsets.topic", "transaction.state.log")},
                **{f"{kind}.num.partitions": 3 for kind in ("offsets.topic", "transaction.state.log")},
            }
            self._write_properties(name, settings | more)
            assert main(["storage", "format", "-t", protocol.ljust(22, "A"), "-c", f"{self.directory}/{name}.properties"]) == 0
