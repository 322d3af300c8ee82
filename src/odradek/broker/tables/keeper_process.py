"""Manages the child process that updates a node's Iceberg tables. It starts with the first table and is notified of each change.

It is a separate process because Arrow uses a lot of memory and CPU, which must not affect producers and consumers, and because the node
must not wait for object stores and catalogs. It reads from the node like any consumer, and authenticates as the node. Its standard input
carries the client settings and then one JSON line for each change of its partitions. That input closes when the node exits for any reason.
"""

from __future__ import annotations

import asyncio
import json
import logging
import subprocess
from collections.abc import Callable, Mapping
from importlib.util import find_spec
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.base.own_program import own_program
from odradek.broker.background import Background
from odradek.broker.tables.assignment import TablesByTopic, tables_after
from odradek.config.broker.own_settings import (
    ICEBERG_CATALOG,
    ICEBERG_COMMIT_INTERVAL_MS,
    ICEBERG_NAMESPACE,
    ICEBERG_REGISTRY,
    ICEBERG_SCHEMA_TYPES,
    ICEBERG_WAREHOUSE,
)
from odradek.config.settings import Settings
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage

log = logging.getLogger("odradek.broker.tables")

LIBRARIES: Final = ("pyarrow", "pyiceberg", "sqlalchemy")
PROGRAM: Final = "odradek.iceberg.process"
# How often the process is checked.
LOOK_INTERVAL_S: Final = 1.0
# The delay before a restart, because the cause of an exit, such as a missing library, may persist.
RESTART_PAUSE_S: Final = 60.0


@final
class KeeperProcess:
    """A metadata subscriber. It starts no task until there is a table to update."""

    def __init__(
        self, settings: Settings, node_id: int, bootstrap: str, tasks: Background, login: Callable[[], dict[str, str]] = dict
    ) -> None:
        """`login` returns the client security settings for `bootstrap`, if any are needed."""
        self._settings = settings
        self._node_id = node_id
        self._bootstrap = bootstrap
        self._login = login
        self._wanted: TablesByTopic = {}
        self._told: TablesByTopic = {}
        self._process: subprocess.Popen[bytes] | None = None
        self._tasks = tasks
        self._task: asyncio.Task[None] | None = None

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Recompute the assignment when topic configs or leaders may have changed."""
        if delta.configs.changed or delta.topics.changed_topics or delta.topics.deleted_topics:
            self._wanted = tables_after(self._wanted, delta, image, self._node_id)
            if self._wanted and self._task is None:
                self._task = self._tasks.keep(self._run, name="tables")

    def close(self) -> None:
        """Stop the process."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        """Start and monitor the process, and terminate it when this task ends."""
        missing = [name for name in LIBRARIES if find_spec(name) is None]
        try:
            if missing:
                raise SettingError(f"{', '.join(missing)} is not installed: {install_command('tables')}")
            if not self._settings[ICEBERG_WAREHOUSE]:
                raise SettingError(f"{ICEBERG_WAREHOUSE.name} is not set")
            login = self._login()
        except SettingError as error:
            log.error("Iceberg tables are disabled", extra={"topics": ", ".join(self._wanted), "reason": str(error)})
            return
        try:
            while True:
                if self._process is None:
                    self._begin(login)
                elif self._process.poll() is not None:
                    exit_code, self._process = self._process.returncode, None
                    log.warning("Iceberg tables are not being updated", extra={"exit_code": exit_code, "tried_again_in_s": RESTART_PAUSE_S})
                    await asyncio.sleep(RESTART_PAUSE_S)
                    continue
                self._tell()
                await asyncio.sleep(LOOK_INTERVAL_S)
        finally:
            self._end()

    def _begin(self, login: dict[str, str]) -> None:
        options = {
            "bootstrap": self._bootstrap,
            "warehouse": self._settings[ICEBERG_WAREHOUSE],
            "catalog": self._settings[ICEBERG_CATALOG],
            "namespace": self._settings[ICEBERG_NAMESPACE],
            "interval_ms": self._settings[ICEBERG_COMMIT_INTERVAL_MS],
            "registry": self._settings[ICEBERG_REGISTRY],
            "has_schema_types": self._settings[ICEBERG_SCHEMA_TYPES],
        }
        command = own_program(PROGRAM, json.dumps(options))
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        self._told = {}
        self._write(login)
        log.info("started updating Iceberg tables", extra={"process_id": self._process.pid, "warehouse": options["warehouse"]})

    def _tell(self) -> None:
        if self._wanted != self._told and self._write(self._wanted):
            self._told = self._wanted

    def _write(self, line: Mapping[str, object]) -> bool:
        """Write one JSON line. Returns False if the process has exited, which the next check handles."""
        if self._process is None:
            return False
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(json.dumps(line).encode() + b"\n")
            self._process.stdin.flush()
        except OSError:
            return False
        return True

    def _end(self) -> None:
        if self._process is None:
            return
        assert self._process.stdin is not None
        self._process.terminate()
        self._process.stdin.close()
