"""The processes of a simulated year: `odradek up` with all services, an application, a queue's worker, and the way to reach each of them.

Every retention has its default. The broker schedules its periodic work on the monotonic clock, which does not move, so only the intervals
of that work are shortened. `expiry.py` checks that the work happens.
"""

import os
import re
import resource
import signal
import ssl
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import httpx
import psycopg

from odradek.client import ClientError
from odradek.config.properties import format_properties, parse_properties
from tests.support.odradek_node import free_port
from tests.year import processes
from tests.year.clock import PRELOAD

HOST = "127.0.0.1"
SERVICES = ("registry", "connect", "sql", "console", "rest")
PROGRAMS = {"application": "balances.py", "worker": "worker.py"}
TIMEOUT_S = 180
SQL_TIMEOUTS_MAX = 5
DESCRIPTORS_MAX = 4_096
INTERVALS_MS = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 2_000,
    "log.segment.delete.delay.ms": 0,
    "log.cleaner.backoff.ms": 2_000,
    "offsets.retention.minutes": 10_080,
    "offsets.retention.check.interval.ms": 2_000,
    "producer.id.expiration.check.interval.ms": 2_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 2_000,
    "share.coordinator.state.topic.prune.interval.ms": 5_000,
    "share.coordinator.cold.partition.snapshot.interval.ms": 20_000,
    "metadata.log.max.snapshot.interval.ms": 15_000,
    "delegation.token.expiry.check.interval.ms": 5_000,
}
# These only shorten the run's waits, and the work that an idle platform does meanwhile.
WAITS = {
    "group.initial.rebalance.delay.ms": 0,
    "group.share.heartbeat.interval.ms": 1_000,
    "group.share.min.heartbeat.interval.ms": 1_000,
    "group.share.assignment.interval.ms": 0,
    "group.share.session.timeout.ms": 20_000,
    "group.share.min.session.timeout.ms": 20_000,
    "group.share.record.lock.duration.ms": 15_000,
    "leader.imbalance.check.interval.seconds": 10,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
}
UNAVAILABLE = (OSError, httpx.HTTPError, psycopg.Error, ClientError)


class Deployment:
    """`disk` has everything that the processes store. `source` is the `src` folder that they run."""

    def __init__(self, directory, disk, source, *, nodes, is_secured):
        self.directory, self.disk, self.source = directory, disk, source
        self.is_secured = is_secured
        self.nodes = nodes
        self.ports = dict(zip(self.nodes, _consecutive_ports(len(nodes)), strict=True))
        self.ports |= {f"{node}-metrics": port for node, port in zip(self.nodes, _consecutive_ports(len(nodes)), strict=True)}
        self.ports |= {name: free_port() for name in (*SERVICES, "psql")}
        self.security = disk / "data.security"
        self.bucket = disk / "backup"
        self.client = {"bootstrap.servers": ",".join(f"{HOST}:{self.ports[node]}" for node in self.nodes)}
        self.done_jobs = directory / "done-jobs.txt"
        self.login = None
        self.tls = None
        self.tls_services = ()
        self.http = None
        # While this is set, the application may exit because it cannot write its state. It is restarted, as a service manager would.
        self.is_disk_unreliable = False
        self._children = {}
        self._orphans_cpu_s = 0
        self._sql_timeout_count = 0
        for name in ("home", "tmp"):
            (disk / name).mkdir()
        resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS_MAX, DESCRIPTORS_MAX))

    # Processes

    def start_platform(self):
        options = ["--data", "data", "--host", HOST, "--nodes", len(self.nodes), "--port", self.ports["node-1"]]
        options += ["--metrics-port", self.ports["node-1-metrics"], "--postgres-port", self.ports["psql"]]
        for name in SERVICES:
            options += [f"--{name}-port", self.ports[name]]
        for name, value in (INTERVALS_MS | WAITS).items():
            options += ["--set", f"{name}={value}"]
        if self.is_secured:
            options.append("--secure")
        options += ["--backup-to", self.bucket]
        ready_count = self.log("up").count("REST proxy is ready")
        self._spawn("up", "-m", "odradek", "up", *options)
        self.wait_until(lambda: self.log("up").count("REST proxy is ready") > ready_count, "the start")
        if self.http is None:
            self._create_clients()
        self.wait_until_ready()

    def start_program(self, name):
        settings = self.client
        if name == "application":
            settings = settings | {"state.dir": str(self.disk / "application"), "session.timeout.ms": "10000"}
        path = self.directory / f"{name}.properties"
        path.write_text(format_properties(settings))
        self._spawn(name, Path(__file__).with_name("programs") / PROGRAMS[name], path, self.done_jobs)

    def run_command(self, *arguments):
        self._spawn("command", "-m", "odradek", *arguments)
        assert self._children.pop("command").wait(TIMEOUT_S) == 0, f"the command has failed: {self.log('command')[-2_000:]}"

    def start(self):
        self.start_platform()
        for name in PROGRAMS:
            self.start_program(name)

    def stop(self):
        for name in (*PROGRAMS, "up"):
            self.stop_child(name)

    def stop_child(self, name):
        child = self._children.pop(name)
        child.terminate()
        assert child.wait(TIMEOUT_S) == 0, f"{name} did not stop cleanly: {self.log(name)[-2_000:]}"

    def kill(self):
        """Kill every process, as a crash of the machine does. The page cache survives."""
        own_pids = [child.pid for child in self._children.values()]
        pids = [pid for own_pid in own_pids for pid in processes.family(own_pid)]
        for pid in pids:
            with suppress(OSError):
                self._orphans_cpu_s += 0 if pid in own_pids else processes.cpu_s(pid)
                os.kill(pid, signal.SIGKILL)
        for child in self._children.values():
            child.wait()
        self._children.clear()
        self.wait_until(lambda: all(map(processes.has_exited, pids)), "the end of all processes")

    def kill_process(self, name):
        """The supervisor restarts a node or a service, and this method restarts a program."""
        pid = self.pids()[name]
        os.kill(pid, signal.SIGKILL)
        if name in PROGRAMS:
            self._children.pop(name).wait()
            self.start_program(name)
        self.wait_until(lambda: self.pids().get(name, pid) != pid, f"the restart of {name}")
        self.wait_until_ready()

    def switch_off(self, name):
        if name in PROGRAMS:
            self.stop_child(name)
            return
        # The supervisor would restart the service, so it is suspended.
        pid = self.pids()[name]
        self._children["up"].send_signal(signal.SIGSTOP)
        os.kill(pid, signal.SIGTERM)
        self.wait_until(lambda: processes.has_exited(pid), f"the end of {name}")

    def switch_on(self, name):
        if name in PROGRAMS:
            self.start_program(name)
        else:
            self._children["up"].send_signal(signal.SIGCONT)
            self.wait_until_ready()

    def pids(self):
        found = {name: child.pid for name, child in self._children.items()}
        for pid in processes.children(found["up"]):
            words = processes.arguments(pid)
            if "odradek.cli.node.companion_process" in words:
                found[next(word for word in words if word in (*SERVICES, "backup"))] = pid
            for path in processes.open_files(pid):
                if lock := re.search(r"/data/(node-\d/)?\.lock$", path):
                    found[(lock[1] or "node-1").rstrip("/")] = pid
        return found

    def cpu_s(self):
        """The CPU time of this process and of all others that have ended, except for the database."""
        return sum(os.times()[:4]) + self._orphans_cpu_s

    def log(self, name):
        path = self.directory / f"{name}.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def _spawn(self, name, *arguments):
        environment = {key: value for key, value in os.environ.items() if not key.startswith("XDG_")}
        environment |= {"HOME": str(self.disk / "home"), "TMPDIR": str(self.disk / "tmp"), "PYTHONPATH": f"{PRELOAD}:{self.source}"}
        command = [sys.executable, *map(str, arguments)]
        with (self.directory / f"{name}.log").open("a") as log:
            self._children[name] = subprocess.Popen(
                command, cwd=self.disk, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    # Waiting

    def wait_until(self, read, what):
        """Return the first true result of `read`. An unavailable server counts as a false one."""
        return self._wait(read, bool, lambda found: f"timed out waiting for {what}; the last result was {found!r}")

    def wait_for_value(self, read, expected, what):
        self._wait(read, lambda found: found == expected, lambda found: f"{what} differs from the ledger: {_difference(found, expected)}")

    def wait_until_ready(self):
        for name in SERVICES:
            self.wait_until(lambda name=name: self.request("GET", name, "/livez" if name == "console" else "/readyz"), name)

    def _wait(self, read, accept, describe):
        # The reads cost the measured servers CPU time, so they are rarer than those of `tests.support.polling`.
        deadline_s, pause_s = time.monotonic() + TIMEOUT_S, 0.1
        while True:
            try:
                found = read()
            except UNAVAILABLE as error:
                found = error
            else:
                if accept(found):
                    return found
            self._check_children()
            assert time.monotonic() < deadline_s, describe(found)
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.3, 1)

    def _check_children(self):
        for name, child in list(self._children.items()):
            if child.poll() is not None:
                log = self.log(name)
                has_no_space = name == "application" and re.search("disk is full|No space left", log.splitlines()[-1])
                may_exit = has_no_space and self.is_disk_unreliable
                assert may_exit, f"{name} has exited: {log[-2_000:]}"
                self.start_program(name)

    # Clients

    def _create_clients(self):
        if self.is_secured:
            self.client |= parse_properties((self.security / "client.properties").read_text())
            self.login = ("admin", re.search(r'password="(.*)"', self.client["sasl.jaas.config"])[1])
            self.tls = ssl.create_default_context(cafile=self.security / "certificate.pem")
            announced = self.log("up")
            self.tls_services = tuple(name for name in SERVICES if re.search(rf"https://[\w.]+:{self.ports[name]}\b", announced))
        limits = httpx.Limits(max_keepalive_connections=0)
        self.http = httpx.Client(auth=self.login, verify=self.tls or True, timeout=TIMEOUT_S, trust_env=False, limits=limits)

    def url(self, name, path):
        return f"{'https' if name in self.tls_services else 'http'}://{HOST}:{self.ports[name]}{path}"

    def request(self, method, name, path, **options):
        response = self.http.request(method, self.url(name, path), **options)
        if not response.is_success:
            raise httpx.HTTPError(f"{method} {path} of {name}: {response.status_code} {response.text[:500]}")
        return response

    def sql_session(self):
        options = {"user": "year", "sslmode": "disable"}
        if self.is_secured:
            options = {"user": "admin", "password": self.login[1]}
        return psycopg.connect(host=HOST, port=self.ports["psql"], dbname="standard", gssencmode="disable", autocommit=True, **options)

    def sql(self, statement):
        """The server waits only seconds for Kafka, which an overloaded machine can exceed. So a few timeouts are retried."""
        while True:
            try:
                return self._execute(statement)
            except psycopg.DatabaseError as error:
                if "did not answer in time" not in str(error) or self._sql_timeout_count == SQL_TIMEOUTS_MAX:
                    raise
                self._sql_timeout_count += 1
                print(f"retrying after a timeout: {statement}", flush=True)

    def _execute(self, statement):
        with self.sql_session() as session:
            cursor = session.execute(statement)
            return cursor.fetchall() if cursor.description else []


def node_names(count):
    return tuple(f"node-{number}" for number in range(1, count + 1))


def _consecutive_ports(count):
    """`free_port` also reserves the next ports, for the further nodes of `odradek up`."""
    first = free_port()
    return range(first, first + count)


def _difference(found, expected):
    if isinstance(found, dict):
        keys = [key for key in found | expected if found.get(key) != expected.get(key)]
        examples = [f"{key!r} has {found.get(key)!r} instead of {expected.get(key)!r}"[:500] for key in keys[:3]]
        return f"{len(keys)} keys, of which {'; '.join(examples)}"
    return f"found {found!r}"[:1_000] + f", and expected {expected!r}"[:500]
