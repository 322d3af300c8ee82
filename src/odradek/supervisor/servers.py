"""Runs a schema registry, a Connect worker, a SQL server, the console and the REST proxy in child processes, and restarts them.

A server receives its credentials through standard input, and reports its addresses on a pipe when it is ready. Its failure never stops
the nodes.
"""

from __future__ import annotations

import json
import logging
import os
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol, final

from odradek.base.process.child_process import ChildProcess, describe_exit
from odradek.base.process.own_program import own_program
from odradek.broker.supervision import restart_delays_ms
from odradek.supervisor.announcement import Announcement, ServerReport
from odradek.supervisor.ready_output import print_line
from odradek.supervisor.server_kinds import ServerKind

log = logging.getLogger("odradek.cli")

PROGRAM: Final = "odradek.cli.node.companion_process"
# How long a shutdown waits for in-flight requests and tasks.
STOP_S: Final = 5.0
_REPORT_BYTES_MAX: Final = 4_096


@final
@dataclass(frozen=True, slots=True)
class ServerPlan:
    """`words` are arguments of the server's command. `client_settings` has secrets, which must not become arguments."""

    kind: ServerKind
    words: list[str]
    client_settings: dict[str, str] = field(repr=False)
    url: str


class StartupJob(Protocol):
    """Work that starts when the servers are ready, such as applying a folder. Its failure stops them."""

    def start(self, bootstrap: str) -> None: ...

    @property
    def has_failed(self) -> bool: ...

    def stop(self) -> None: ...


@final
class ServerBeside:
    """The process of one server. A later `up` on `data_directory` waits for it if this supervisor is killed (`orphans`)."""

    def __init__(self, plan: ServerPlan, data_directory: str = "") -> None:
        self._data_directory = data_directory
        self.kind = plan.kind
        self._words = plan.words
        self._login = json.dumps(plan.client_settings).encode() + b"\n"
        self._bootstrap = ""
        self._process: ChildProcess | None = None
        self._delays_ms = restart_delays_ms()
        # Whether the server failed before it was ever ready. It stays set after a later start succeeds.
        self.has_failed_to_start = False
        self.restart_at_ms: int | None = None
        self.report: ServerReport | None = None
        # The read end, until the process has reported.
        self.report_pipe: int | None = None

    def start(self, bootstrap: str) -> None:
        """Spawn the server. `look_after` sets `report` once it is ready."""
        self._bootstrap = bootstrap
        self.report_pipe, writing = os.pipe()
        os.set_blocking(self.report_pipe, False)
        command = own_program(PROGRAM, self.kind.name, str(writing), self._data_directory, "-b", bootstrap, *self._words)
        try:
            # A separate process group keeps Ctrl-C from reaching the server, so that the supervisor can stop it gracefully.
            self._process = ChildProcess.execute(command, stdin=subprocess.PIPE, descriptors=[writing], has_own_group=True)
        finally:
            os.close(writing)
        self._process.write(self._login)

    def look_after(self, now_ms: int) -> None:
        """Restart the server, with backoff, whenever it exits. The cause can be temporary, such as a node that is restarting too."""
        if self.restart_at_ms is not None and self.restart_at_ms <= now_ms:
            self.restart_at_ms = None
            self.start_or_retry(self._bootstrap, now_ms)
        self._read_report()
        if (process := self._process) is None or process.poll() is None:
            return
        self._process, code = None, process.finish()
        self.has_failed_to_start |= self.report is None and code >= 0
        self._restart_later(describe_exit(code), now_ms, ran_ms=int(process.age_s * 1_000))

    def start_or_retry(self, bootstrap: str, now_ms: int) -> None:
        """Like `start`, but schedules another attempt if the system has no process, memory or descriptor to spare."""
        try:
            self.start(bootstrap)
        except OSError as error:
            self.has_failed_to_start |= self.report is None
            self._restart_later(f"could not be spawned: {error}", now_ms, ran_ms=0)

    def _restart_later(self, what_happened: str, now_ms: int, *, ran_ms: int) -> None:
        self._close_report_pipe()
        delay_ms = self._delays_ms.after_run(ran_ms)
        self.restart_at_ms = now_ms + delay_ms
        log.error(f"the {self.kind.title} {what_happened}; restarting it in {delay_ms / 1_000:.3g} s")

    def ask_to_stop(self) -> None:
        if self._process is not None:
            self._process.terminate()

    def stop(self) -> None:
        """Wait for the server to exit, and kill it after `STOP_S`."""
        if self._process is not None:
            self._process.finish(STOP_S)
        self._process = self.restart_at_ms = None
        self._close_report_pipe()

    def _read_report(self) -> None:
        if self.report_pipe is None:
            return
        try:
            text = os.read(self.report_pipe, _REPORT_BYTES_MAX)
        except BlockingIOError:
            return
        self._close_report_pipe()
        if not text:
            return
        is_restart = self.report is not None
        self.report = ServerReport(*json.loads(text))
        if is_restart:
            log.warning(f"{self.kind.restarted_text} at {self.report} again")

    def _close_report_pipe(self) -> None:
        if self.report_pipe is not None:
            os.close(self.report_pipe)
            self.report_pipe = None


class BackupProcess(NamedTuple):
    """The backup service. Only its ready line waits for its start. It stops last, so that its last point has what the servers wrote."""

    process: ServerBeside
    ready_line: str


@final
class Companions:
    """All servers that run alongside the nodes (`cluster_run.Companion`)."""

    def __init__(self, servers: Sequence[ServerBeside], folder: StartupJob | None = None, backup: BackupProcess | None = None) -> None:
        self._folder = folder
        self._servers = servers
        self._backup = backup
        self._processes = [*servers] if backup is None else [*servers, backup.process]
        self._bootstrap = ""
        # Set from the start until every server is ready.
        self._announcement: Announcement | None = None
        self._announced_late: set[ServerKind] = set()
        self._is_backup_announced = False

    def start(self, bootstrap: str, announcement: Announcement) -> None:
        self._bootstrap = bootstrap
        self._announcement = announcement
        for server in self._processes:
            server.start_or_retry(bootstrap, time.monotonic_ns() // 1_000_000)
        self._announce()

    @property
    def descriptors(self) -> list[int]:
        return [server.report_pipe for server in self._processes if server.report_pipe is not None]

    @property
    def deadline_ms(self) -> int | None:
        return min((one.restart_at_ms for one in self._processes if one.restart_at_ms is not None), default=None)

    def look_after(self, now_ms: int) -> bool:
        for server in self._processes:
            server.look_after(now_ms)
        self._announce()
        self._announce_backup()
        return not (self._folder and self._folder.has_failed)

    def _announce(self) -> None:
        if self._announcement is None:
            return
        # A server that failed must not withhold the addresses of the nodes and the other servers.
        reports = {server.kind: server.report for server in self._servers if not server.has_failed_to_start}
        self._announcement.update(reports)
        if None in reports.values():
            return
        for server in self._servers:
            if server.has_failed_to_start and server.report is not None and server.kind not in self._announced_late:
                self._announced_late.add(server.kind)
                print_line(f"{server.kind.ready_text} {server.report}")
        if any(server.report is None for server in self._servers):
            return
        self._announcement = None
        if self._folder is not None:
            self._folder.start(self._bootstrap)

    def _announce_backup(self) -> None:
        """The service reports once it has accepted its location. Its line follows those of the servers."""
        if self._backup is None or self._backup.process.report is None or self._announcement is not None or self._is_backup_announced:
            return
        self._is_backup_announced = True
        print_line(self._backup.ready_line)

    def stop(self) -> None:
        if self._folder is not None:
            self._folder.stop()
        for one in self._servers:
            one.ask_to_stop()
        for one in self._servers:
            one.stop()
        if self._backup is not None:
            self._backup.process.ask_to_stop()
            self._backup.process.stop()
