"""`odradek up --all`: runs a schema registry, a Connect worker, a SQL server, the console and the REST proxy alongside the nodes.

Each runs in a separate process, so that it does not delay producers and consumers. They start once the nodes are ready and stop before the
nodes do. A server receives its credentials through standard input.
"""

from __future__ import annotations

import argparse
import json
import logging
import subprocess
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, final

from odradek.base.child_process import ChildProcess, describe_exit
from odradek.base.own_program import own_program
from odradek.broker.authentication.own_clients import own_client_settings
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.ready_report import ReadyReport
from odradek.broker.supervision import restart_delays_ms
from odradek.cli.node.cluster_run import ClusterRun, ServingNode
from odradek.cli.node.companion_choice import CONNECT, REGISTRY, SQL
from odradek.cli.node.companion_plan import ServerPlan, plan_servers
from odradek.cli.node.node_process import NodePlan
from odradek.cli.node.properties import read_properties_file
from odradek.cli.node.run import log_options, print_line, ready_line, start_logging
from odradek.cli.node.secured_node import how_clients_connect
from odradek.cli.node.security_folder import SecurityFolder
from odradek.cli.node.up_folder import FolderRun
from odradek.config.broker.listeners import broker_listeners
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.own_listener import own_address
from odradek.config.broker.precedence import log_directories
from odradek.config.settings import Settings

log = logging.getLogger("odradek.cli")

PROGRAM: Final = "odradek.cli.node.companion_process"
# How long a shutdown waits for in-flight requests and tasks.
STOP_S: Final = 5.0


@final
class ServerBeside:
    """The process of one server."""

    def __init__(self, plan: ServerPlan) -> None:
        self.kind = plan.kind
        self._words = plan.words
        self._login = json.dumps(plan.client_settings).encode() + b"\n"
        self._bootstrap = ""
        self._process: ChildProcess | None = None
        self._delays_ms = restart_delays_ms()
        self._was_killed = False
        self.restart_at_ms: int | None = None

    def start(self, bootstrap: str, line: tuple[str, str] = ("", "")) -> None:
        """Spawn the server. When it is ready, it prints `line` with its address between the two parts."""
        self._bootstrap = bootstrap
        # A separate process group keeps Ctrl-C from reaching the server, so that the supervisor can stop it gracefully.
        command = own_program(PROGRAM, self.kind.name, *line, "-b", bootstrap, *self._words)
        self._process = ChildProcess.execute(command, stdin=subprocess.PIPE, has_own_group=True)
        self._process.write(self._login)

    def look_after(self, now_ms: int) -> bool:
        """Restart the server, with backoff, if it was killed. Returns False if it exited, in which case it has printed the reason.

        A restart that fails is repeated, because the nodes may be restarting too.
        """
        if self.restart_at_ms is not None and self.restart_at_ms <= now_ms:
            self.restart_at_ms = None
            self.start(self._bootstrap)
        if (process := self._process) is None or process.poll() is None:
            return True
        self._process, code = None, process.finish()
        self._was_killed |= code < 0
        if code == 0 or not self._was_killed:
            return False
        delay_ms = self._delays_ms.after_run(int(process.age_s * 1_000))
        self.restart_at_ms = now_ms + delay_ms
        log.error(f"the {self.kind.title} {describe_exit(code)}; restarting it in {delay_ms / 1_000:.3g} s")
        return True

    def ask_to_stop(self) -> None:
        if self._process is not None:
            self._process.terminate()

    def stop(self) -> None:
        """Wait for the server to exit, and kill it after `STOP_S`."""
        if self._process is not None:
            self._process.finish(STOP_S)
        self._process = self.restart_at_ms = None


@final
class Companions:
    """All servers that run alongside the nodes (`cluster_run.Companion`)."""

    def __init__(self, servers: Sequence[ServerBeside], folder: FolderRun | None = None) -> None:
        self._folder = folder
        self._servers = servers

    def start(self, bootstrap: str, line: tuple[str, str]) -> None:
        """Start the servers. The registry adds its address to the nodes' ready line, and the others print their own."""
        if all(one.kind != REGISTRY for one in self._servers):
            print_line("".join(line))
        for one in self._servers:
            text = one.kind.ready_text
            one.start(bootstrap, (f"{line[0]}   {text}", line[1]) if one.kind == REGISTRY else (text, ""))
        if self._folder is not None:
            self._folder.start(bootstrap)

    @property
    def deadline_ms(self) -> int | None:
        return min((one.restart_at_ms for one in self._servers if one.restart_at_ms is not None), default=None)

    def look_after(self, now_ms: int) -> bool:
        return all(one.look_after(now_ms) for one in self._servers) and not (self._folder and self._folder.has_failed)

    def stop(self) -> None:
        if self._folder is not None:
            self._folder.stop()
        for one in self._servers:
            one.ask_to_stop()
        for one in self._servers:
            one.stop()


def companions_of(options: argparse.Namespace, settings: Settings, logins: SecurityFolder | None, data: Path) -> Companions | None:
    """Return the servers that the options request next to a node with `settings`. `logins` is the folder of `--secure`.

    Raises:
        CommandFailed: the node restricts access, and the servers would not.
    """
    plans = plan_servers(options, settings, logins, data)
    servers = [ServerBeside(plan) for plan in plans]
    if options.apply is not None:
        urls = {plan.kind.name: plan.url for plan in plans if plan.kind in (REGISTRY, CONNECT, SQL)}
        # The administrator, and not the node, then owns the connectors and queries.
        login = own_client_settings(settings) if logins is None else read_properties_file(logins.properties).properties
        return Companions(servers, FolderRun(options, urls, dict(login)))
    return Companions(servers) if servers else None


def bootstrap_of(settings: Settings, client_addresses: Sequence[str]) -> str:
    """The bootstrap servers through which companions reach a node with these client addresses."""
    if not own_client_settings(settings):
        return ",".join(client_addresses)
    listeners = zip(broker_listeners(settings), client_addresses, strict=True)
    return own_address(settings, {endpoint.name: int(address.rpartition(":")[2]) for endpoint, address in listeners})


def run_with_companions(
    options: argparse.Namespace, settings: Settings, metrics: MetricsAddress | None, logins: SecurityFolder | None, *, grows_quorum: bool
) -> int:
    """Run one node and its companions until a signal stops them. Returns the exit code.

    `logins` is the folder of `--secure`. `grows_quorum` is set for a node that has joined a cluster.
    """
    node_id = settings[NODE_ID]
    companions = companions_of(options, settings, logins, Path(log_directories(settings)[0]))
    assert companions is not None, "the options enable them"

    def on_serving(nodes: Mapping[int, ServingNode]) -> None:
        node = nodes[node_id]
        first, last = ready_line(node.client_addresses, log_directories(settings), node.metrics_address)
        if logins is not None:
            last += f"\n{how_clients_connect(logins, node.client_addresses[0])}"
        companions.start(bootstrap_of(settings, node.client_addresses), (first, last))

    # The thread that grows the quorum runs in the node's process, because this process forks again when the node restarts.
    plan = NodePlan(
        settings, metrics, partial(start_logging, log_options(options)), partial(_grow_quorum, settings) if grows_quorum else None
    )
    return ClusterRun({node_id: plan}, on_serving, companions).run()


def _grow_quorum(settings: Settings, report: ReadyReport) -> None:
    from odradek.cli.node.quorum_growth import grow_quorum_beside

    grow_quorum_beside(settings, bootstrap_of(settings, report.client_addresses))
