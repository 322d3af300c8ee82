"""The servers that a test uses in addition to its brokers. They run in child processes, as under `odradek up`."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from odradek.apply.errors import ApplyError
from odradek.apply.folder import read_folder
from odradek.apply.startup import READY_S_MAX, apply_when_ready, wait_for_service
from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.base.real_time import real_monotonic_s
from odradek.supervisor.client_listener import HOST_DEFAULT
from odradek.supervisor.free_ports import free_server_port
from odradek.supervisor.server_kinds import CONNECT, CONSOLE, KINDS, REGISTRY, REST, SQL, ServerKind
from odradek.supervisor.servers import Companions, ServerBeside, ServerPlan

# The servers that each server uses.
_USED: Final[Mapping[ServerKind, tuple[ServerKind, ...]]] = {
    REGISTRY: (),
    CONNECT: (REGISTRY,),
    SQL: (REGISTRY, CONNECT),
    CONSOLE: (REGISTRY, CONNECT, SQL),
    REST: (REGISTRY,),
}
_APPLIED_TO: Final = (REGISTRY, CONNECT, SQL)
_POSTGRES: Final = "postgres"
_PAUSE_S: Final = 0.02


class Services:
    def __init__(self, bootstrap: str) -> None:
        self._bootstrap = bootstrap
        # By the name of a server or of the PostgreSQL port.
        self._ports: dict[str, int] = {}
        self._servers: dict[ServerKind, ServerBeside] = {}
        self._ready: set[ServerKind] = set()
        self._state = TemporaryDirectory(prefix="odradek-sql-")

    @property
    def urls(self) -> dict[str, str]:
        """Those of the running servers that a folder can be applied to."""
        return {kind.name: self._url(kind) for kind in _APPLIED_TO if kind in self._servers}

    def apply(self, folder: Path, variables: Mapping[str, str]) -> None:
        try:
            needed = read_folder(folder, variables).services_to_start
            self._start([kind for kind in KINDS if kind.name in needed])
            apply_when_ready(str(folder), variables, (), self._bootstrap, self.urls, {})
        except ApplyError as error:
            raise Misuse(error.described()) from None

    def ready_url(self, kind: ServerKind) -> str:
        """Start a server and those that it uses, unless it is running, and wait until it is ready."""
        if kind not in self._servers:
            self._start([*_USED[kind], kind])
        for awaited in (*_USED[kind], kind):
            if awaited in self._servers and awaited not in self._ready:
                self._wait_until_ready(awaited)
        return self._url(kind)

    def postgres_url(self) -> str:
        self.ready_url(SQL)
        report = self._servers[SQL].report
        assert report is not None
        assert report.postgres_url is not None
        return report.postgres_url

    def _start(self, kinds: Collection[ServerKind]) -> None:
        """A running server that uses a new one is restarted at its address, because it learns the others' addresses at its start."""
        added = [kind for kind in kinds if kind not in self._servers]
        for kind in added:
            if missing := kind.missing_libraries():
                raise Misuse(f"the {kind.title} needs libraries that are not installed: {', '.join(missing)}; {install_command(kind.name)}")
        for kind in KINDS:
            is_outdated = kind in self._servers and any(used in added for used in _USED[kind])
            if is_outdated:
                Companions([self._servers[kind]]).stop()
                self._ready.discard(kind)
            if is_outdated or kind in added:
                self._servers[kind] = ServerBeside(self._plan(kind))
                self._servers[kind].start(self._bootstrap)

    def _plan(self, kind: ServerKind) -> ServerPlan:
        words = ["--host", HOST_DEFAULT, "--port", str(self._port(kind.name)), "--log-level", "WARN"]
        settings = {"schema.registry.url": self._url(REGISTRY)} if kind in (CONNECT, REST) else {}
        if kind is not CONNECT:
            words += [f"--{used.name}={self._url(used)}" for used in _USED[kind] if used in self._servers]
        if kind is SQL:
            words += ["--state-dir", self._state.name, "--postgres-port", str(self._port(_POSTGRES))]
        return ServerPlan(kind, words, settings, self._url(kind))

    def _wait_until_ready(self, kind: ServerKind) -> None:
        server = self._servers[kind]
        deadline_s = real_monotonic_s() + READY_S_MAX
        while server.report is None:
            now_s = real_monotonic_s()
            server.look_after(int(now_s * 1_000))
            if server.has_failed_to_start or now_s > deadline_s:
                raise Misuse(f"the {kind.title} did not start; its output on standard error has the cause")
            time.sleep(_PAUSE_S)
        if kind in _APPLIED_TO:
            wait_for_service(kind.name, self._url(kind), {})
        self._ready.add(kind)

    def _url(self, kind: ServerKind) -> str:
        return f"http://{HOST_DEFAULT}:{self._port(kind.name)}"

    def _port(self, name: str) -> int:
        if name not in self._ports:
            self._ports[name] = free_server_port(HOST_DEFAULT, self._ports.values())
        return self._ports[name]

    def stop(self) -> None:
        Companions(list(self._servers.values())).stop()
        self._state.cleanup()
