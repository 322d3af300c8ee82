"""One run: starts the load, injects each fault into a healthy cluster, prints the pauses, and checks the journal at the end."""

import asyncio
import json
import os
import sys
import time
from pathlib import Path

from odradek.config.properties import format_properties
from tests.docs.three_machines import ODRADEK
from tests.support.polling import Deadline
from tests.support.shell_line import run_line
from tests.system.hosts import checks, librdkafka_load, observer, odradek_load, service_load
from tests.system.hosts.clusters import BOOTSTRAP, start_logged
from tests.system.hosts.faults import Expectation, Scene
from tests.system.hosts.journal import SETTINGS_FILE, STOP_FILE, JournalReader, Kind, Tail, credentials
from tests.system.hosts.network import CLIENTS, NODES

LOADS = {"odradek": odradek_load, "services": service_load, "librdkafka": librdkafka_load}
# Odradek's clients and services resume within this time after the fencing.
AFTER_FENCING_S_MAX = 3.0
HANDOVER_S_MAX = 5.0
# This only ends a run that would hang.
RECOVERY_S_MAX = 300
POLL_S = 1.0
ALARMS = ("abandoned the connection", " WARN", " ERROR")
# docs/reference/durability.md lists this exception to the target: a service restarts its tasks if the failover outlasts its 10 s lease.
LEASE_EXPIRIES = {
    service_load.SOURCE: "this worker was evicted from its group",
    service_load.SINK: "this worker was evicted from its group",
    service_load.QUERY: "(transaction.timeout.ms), and was aborted",
}
NAME_WIDTH = 40


class Run:
    """`violations` are broken guarantees. `misses` are long pauses and false alarms, which an overloaded machine can also cause."""

    def __init__(self, network, cluster, load_names, rng):
        self.violations = []
        self.misses = []
        self.known_limits = []
        self.stored_count = 0
        self._network = network
        self._cluster = cluster
        self._load_names = load_names
        self._rng = rng
        self._clients = [client for name in load_names for client in LOADS[name].CLIENTS]
        self._own_clients = [client for client in self._clients if client not in librdkafka_load.CLIENTS]
        self._topics = [client.name for client in self._clients if not client.reads and client != service_load.REGISTER]
        self._journal = JournalReader()
        self._processes = {}
        self._own_logs = [Tail(Path(f"{name}.log")) for name in ("odradek", *service_load.COMMANDS)]

    async def perform(self, faults):
        await self._start_load()
        await self._until_healthy()
        print("The longest wait of a record, in seconds. `fenced` is the time until a broker was fenced, and `load` the load average.")
        print(f"{'fault':{NAME_WIDTH}} held fenced", *(f"{client.name:>{_width(client)}}" for client in self._clients), "errors load")
        for fault in faults:
            await self._inject(fault)
        await self._check_records()

    def kill_processes(self):
        for process in [*self._processes.values(), *map(self._cluster.process, NODES)]:
            process.kill()
            process.wait()

    async def _start_load(self):
        settings = self._cluster.client_settings | {"bootstrap.servers": BOOTSTRAP}
        SETTINGS_FILE.write_text(json.dumps(settings))
        assignments = dict.fromkeys(self._topics, observer.spread_over_nodes())
        if "services" in self._load_names:
            # The source has no keys, so only one partition keeps its order.
            assignments[service_load.SOURCE.name] = [self._rng.sample(NODES, len(NODES))]
        await observer.create_topics(assignments)
        if "services" in self._load_names:
            await self._start_services(settings)
        for name in self._load_names:
            self._start(name, [sys.executable, "-m", LOADS[name].__name__])

    async def _start_services(self, settings):
        os.environ["XDG_CONFIG_HOME"] = str(Path("services.config").absolute())
        Path("services.properties").write_text(format_properties(settings))
        added = await asyncio.to_thread(run_line, f"odradek context add services -b {BOOTSTRAP} --config services.properties")
        assert added.code == 0, added.err
        options = ["--host", "127.0.0.1", "--log-level", "INFO"]
        if credentials() is not None:
            options.append("--kafka-acls")
        for name, words in service_load.COMMANDS.items():
            self._start(name, [*ODRADEK, *words, *options])

    def _start(self, name, words):
        self._processes[name] = start_logged(self._network, CLIENTS, name, words)

    async def _until(self, find_pending, what):
        """Wait until `find_pending` returns an empty list."""
        deadline = Deadline(RECOVERY_S_MAX)
        while pending := await find_pending():
            assert deadline.is_ahead, f"timed out waiting for {what}: {pending}"
            for name, process in self._processes.items():
                assert process.poll() is None, f"{name} has exited: {Path(f'{name}.log').read_text()[-2_000:]}"
            await asyncio.sleep(POLL_S)

    async def _until_resumed(self):
        since_s = time.monotonic()

        async def paused_clients():
            entries = self._journal.entries()
            return [client.name for client in self._clients if not checks.has_resumed(client, entries, since_s)]

        await self._until(paused_clients, "the clients")

    async def _until_healthy(self):
        async def unbalanced():
            return [] if await observer.restore_preferred_leaders() else ["a replica is out of sync, or a preferred leader does not lead"]

        await self._until_resumed()
        await self._until(unbalanced, "the cluster")
        await self._until_resumed()

    async def _inject(self, fault):
        controller = await observer.active_controller()
        followers = self._rng.sample([node for node in NODES if node != controller], 2)
        fencing = observer.FencingWatch()
        watching = asyncio.create_task(fencing.run())
        self._new_alarms()
        with Path("faults.log").open("a") as log:
            print(time.strftime("%T"), time.monotonic(), fault.name, f"controller {controller}, followers {followers}", file=log)

        start_s = time.monotonic()
        await fault.inject(Scene(self._network, self._cluster, controller, *followers))
        self._network.heal()
        healed_s = time.monotonic()
        await self._until_resumed()
        watching.cancel()
        await asyncio.wait([watching])

        entries = self._journal.entries()
        pauses = {client: checks.pause_s(client, entries, start_s, healed_s) for client in self._clients}
        errors = [entry for entry in entries if entry.kind is Kind.ERROR and entry.at_s >= start_s]
        fencing_s = None if fencing.fenced_at_s is None else fencing.fenced_at_s - start_s
        cells = [f"{pause_s:{_width(client)}.1f}" for client, pause_s in pauses.items()]
        fenced = "-" if fencing_s is None else f"{fencing_s:.1f}"
        print(
            f"{fault.name:{NAME_WIDTH}} {healed_s - start_s:4.0f} {fenced:>6}",
            *cells,
            f"{len(errors):6} {os.getloadavg()[0]:4.0f}",
            flush=True,
        )
        self._judge(fault, fencing_s, pauses, errors)
        await self._until_healthy()

    def _judge(self, fault, fencing_s, pauses, errors):
        alarms = self._new_alarms()
        misses = []
        if fault.expectation is not Expectation.RECOVERY:
            own_names = {client.name for client in self._own_clients}
            misses += [f"{error.client} failed: {error.detail}" for error in errors if error.client in own_names]
        if fault.expectation is Expectation.NO_ALARM:
            misses += [f"false alarm: {line}" for line in alarms]
        if fault.expectation in (Expectation.NO_ALARM, Expectation.NO_FENCING, Expectation.HANDOVER) and fencing_s is not None:
            misses.append("a live broker was fenced")
        if fault.expectation is Expectation.HANDOVER:
            misses += [
                f"{client.name} paused for {pauses[client]:.1f} s" for client in self._own_clients if pauses[client] > HANDOVER_S_MAX
            ]
        if fault.expectation is Expectation.FAILOVER and fencing_s is None:
            misses.append("no broker was fenced")
        elif fault.expectation is Expectation.FAILOVER:
            for client in self._own_clients:
                late_s = pauses[client] - fencing_s
                if late_s <= AFTER_FENCING_S_MAX:
                    continue
                text = f"{client.name} resumed {late_s:.1f} s after the fencing"
                if client in LEASE_EXPIRIES and any(LEASE_EXPIRIES[client] in line for line in alarms):
                    self.known_limits.append(f"{fault.name}: {text}, which outlasted its lease (a documented limit)")
                else:
                    misses.append(text)
        self.misses += [f"{fault.name}: {miss}" for miss in misses]

    def _new_alarms(self):
        return [line for log in self._own_logs for line in log.new_lines() if any(alarm in line for alarm in ALARMS)]

    async def _check_records(self):
        STOP_FILE.touch()
        # A real violation stays. One that only comes from a record in flight, or from a reader that is behind, disappears.
        deadline = Deadline()
        while True:
            stored = await asyncio.to_thread(librdkafka_load.read_stored, self._topics)
            self.stored_count = len(stored)
            self.violations = checks.violations(self._clients, [*self._journal.entries(), *stored])
            if not self.violations or not deadline.is_ahead:
                return
            await asyncio.sleep(POLL_S)


def _width(client):
    return max(len(client.name), 5)
