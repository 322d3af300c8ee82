"""Manages the child process that updates a node's Iceberg tables. It starts with the first table and is notified of each change.

It is a separate process because Arrow uses a lot of memory and CPU, which must not affect producers and consumers, and because the node
must not wait for object stores and catalogs. It reads from the node like any consumer, and authenticates as the node. Its standard input
carries the client settings and then one JSON line for each change of its partitions. That input closes when the node exits for any reason.
Its standard output carries progress reports.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import suppress
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final, final

from odradek.base.backoff import Backoff, RestartDelays
from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.base.process.child_process import ChildProcess, describe_exit
from odradek.base.process.own_program import own_program
from odradek.broker.background import Background
from odradek.broker.tables.assignment import TablesByTopic, cluster_history, is_primary, tables_after
from odradek.broker.tables.progress import TableProgress
from odradek.broker.tables.undecoded_warning import UNDECODED_HELP, UNDECODED_PROPERTY
from odradek.config.broker.own_settings import (
    ICEBERG_CATALOG,
    ICEBERG_COMMIT_INTERVAL_MS,
    ICEBERG_NAMESPACE,
    ICEBERG_REGISTRY,
    ICEBERG_SCHEMA_TYPES,
    ICEBERG_WAREHOUSE,
    OWN_SETTINGS,
    SCHEMA_REGISTRY_TOKEN,
    SCHEMA_REGISTRY_URL,
    SCHEMA_REGISTRY_USER_INFO,
)
from odradek.config.settings import Settings
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.protocol.node_problems import Problem
from odradek.protocol.tracing import STALLED_TABLES_MAX

if TYPE_CHECKING:
    from odradek.base.prometheus import Family

log = logging.getLogger(__name__)

LIBRARIES: Final = ("pyarrow", "pyiceberg", "sqlalchemy", "msgspec")
_REGISTRY_SECURITY_PREFIXES: Final = ("confluent.ssl.", SCHEMA_REGISTRY_USER_INFO.name, SCHEMA_REGISTRY_TOKEN.name)
PROGRAM: Final = "odradek.iceberg"
# How often the process is checked.
LOOK_INTERVAL_S: Final = 1.0
RESTART_DELAYS_S: Final = Backoff(1.0, 60.0)
STABLE_RUN_S: Final = 300.0
# A process is restarted if a step takes this long. Each such restart doubles the limit, so that a slow step eventually completes.
HUNG_S: Final = 300.0
REPORT_BYTES_MAX: Final = 1 << 16


class _WriterHung(Exception):
    """The process, or one of its rounds, makes no progress."""


@final
class KeeperProcess:
    """A metadata subscriber. It starts no task until there is a table to update."""

    def __init__(
        self,
        settings: Settings,
        node_id: int,
        bootstrap: str,
        tasks: Background,
        login: Callable[[], dict[str, str]] = dict,
        before_start: Callable[[], Awaitable[None]] | None = None,
        cluster_id: str = "",
    ) -> None:
        """`login` returns the client security settings for `bootstrap`, if any are needed. The first process waits for `before_start`."""
        self._before_start = before_start
        self._settings = settings
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._bootstrap = bootstrap
        self._login = login
        self._led: TablesByTopic = {}
        self._wanted: TablesByTopic = {}
        self._progress = TableProgress()
        self._stalled: set[str] = set()
        self._disabled_reason: str | None = None
        self._hung_s = HUNG_S
        self._tasks = tasks
        self._task: asyncio.Task[None] | None = None

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Recompute the assignment when topic configs or leaders may have changed."""
        if delta.configs.changed or delta.topics.changed_topics or delta.topics.deleted_topics:
            self._led = tables_after(self._led, delta, image, self._node_id)
            # Only a primary writes the tables, which its standby may share.
            written = self._led if is_primary(image) else {}
            history = cluster_history(image, self._cluster_id)
            self._wanted = {topic: table._replace(history=history) for topic, table in written.items()}
            if self._wanted or self._task is not None:
                self._progress.on_assignment(self._wanted, time.monotonic())
            if self._wanted and self._task is None:
                self._task = self._tasks.keep(self._run, name="tables")

    def close(self) -> None:
        """Stop the process."""
        if self._task is not None:
            self._task.cancel()

    def describe_stalled(self, is_visible: Callable[[str], bool]) -> str:
        """A JSON object with the reason for each of the first visible topics whose tables make no progress."""
        from odradek.config.redaction import redacted_text

        reason = self._disabled_reason
        stalled = dict.fromkeys(self._wanted, reason) if reason else self._progress.stalled(self._wanted, time.monotonic())
        return json.dumps({topic: redacted_text(stalled[topic]) for topic in sorted(filter(is_visible, stalled))[:STALLED_TABLES_MAX]})

    def problems(self) -> Iterator[Problem]:
        """The texts name no topic, because their reader may not describe topics."""
        if count := sum(self._progress.is_undecoded.get(topic, False) for topic in self._wanted):
            yield Problem(
                f"keyed Iceberg tables of broker {self._node_id} that have undecoded Avro, Protobuf or JSON Schema values: {count}",
                f"for each table that has the property {UNDECODED_PROPERTY}, {UNDECODED_HELP}",
                is_early_warning=True,
            )

    async def families(self) -> AsyncIterator[Family]:
        """A metrics source."""
        from odradek.broker.tables.metrics import table_families

        for family in table_families(self._progress, self._wanted, time.monotonic()):
            yield family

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
            self._disabled_reason = str(error)
            log.error("Iceberg tables are disabled", extra={"topics": ", ".join(self._wanted), "reason": str(error)})
            return
        if self._before_start is not None:
            await self._before_start()
        delays = RestartDelays(RESTART_DELAYS_S, STABLE_RUN_S)
        while True:
            started_s, exit_code = time.monotonic(), None
            try:
                exit_code = await self._supervise(self._start(), login)
                reason = f"the writer process {describe_exit(exit_code)}"
            except _WriterHung:
                reason = f"the writer process was killed, because a step did not complete in {self._hung_s:g} seconds"
                self._hung_s *= 2
            except OSError as error:
                reason = f"the writer process cannot start: {error}"
            delay_s = delays.after_run(time.monotonic() - started_s)
            self._progress.on_failure(self._wanted, reason, time.monotonic())
            log.warning(
                "Iceberg tables are not being updated", extra={"exit_code": exit_code, "reason": reason, "tried_again_in_s": delay_s}
            )
            await asyncio.sleep(delay_s)

    def _options(self) -> dict[str, object]:
        """The URLs can have passwords, so these must not become arguments."""
        return {
            "bootstrap": self._bootstrap,
            "warehouse": self._settings[ICEBERG_WAREHOUSE],
            "catalog": self._settings[ICEBERG_CATALOG],
            "namespace": self._settings[ICEBERG_NAMESPACE],
            "interval_ms": self._settings[ICEBERG_COMMIT_INTERVAL_MS],
            "registry": self._settings[ICEBERG_REGISTRY],
            "has_schema_types": self._settings[ICEBERG_SCHEMA_TYPES],
            "registry_settings": self._registry_settings(),
        }

    def _registry_settings(self) -> dict[str, str]:
        """The credentials and certificates of schema validation. They must not reach another registry."""
        if self._settings[ICEBERG_REGISTRY] != self._settings[SCHEMA_REGISTRY_URL]:
            return {}
        given = {name: text for name, text in self._settings.given.items() if name in OWN_SETTINGS and text}
        if SCHEMA_REGISTRY_TOKEN.name in given:
            given.pop(SCHEMA_REGISTRY_USER_INFO.name, None)
        return {name.removeprefix("confluent."): text for name, text in given.items() if name.startswith(_REGISTRY_SECURITY_PREFIXES)}

    def _start(self) -> ChildProcess:
        from odradek.config.redaction import redacted_text

        process = ChildProcess.execute(own_program(PROGRAM), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        warehouse = redacted_text(self._settings[ICEBERG_WAREHOUSE])
        log.info("started updating Iceberg tables", extra={"process_id": process.process_id, "warehouse": warehouse})
        return process

    async def _supervise(self, process: ChildProcess, login: dict[str, str]) -> int:
        """Exchange lines with the process until it exits. The pipes never block, because the process may hang. Raises _WriterHung."""
        assert process.stdin is not None
        assert process.stdout is not None
        assigned: TablesByTopic = {}
        unsent, received = f"{json.dumps(self._options())}\n{json.dumps(login)}\n".encode(), b""
        self._progress.on_start(time.monotonic())
        try:
            for pipe in (process.stdin, process.stdout):
                os.set_blocking(pipe.fileno(), False)
            while (exit_code := process.poll()) is None:
                if self._wanted != assigned and not (assigned and unsent):
                    assigned = self._wanted
                    unsent += json.dumps(assigned).encode() + b"\n"
                with suppress(BlockingIOError, BrokenPipeError):
                    unsent = unsent and unsent[os.write(process.stdin.fileno(), unsent) :]
                with suppress(BlockingIOError):
                    received += os.read(process.stdout.fileno(), REPORT_BYTES_MAX)
                *lines, received = received.split(b"\n")
                self._observe(lines)
                if self._progress.longest_wait_s(time.monotonic()) >= self._hung_s:
                    raise _WriterHung
                await asyncio.sleep(LOOK_INTERVAL_S)
            return exit_code
        finally:
            # A commit is atomic, so the process needs no time to stop.
            process.finish()

    def _observe(self, lines: list[bytes]) -> None:
        now_s = time.monotonic()
        for line in lines:
            # A library may print too.
            with suppress(ValueError):
                if isinstance(report := json.loads(line), dict):
                    self._progress.on_report(report, now_s)
        stalled = self._progress.stalled(self._wanted, now_s)
        for topic in sorted(stalled.keys() - self._stalled):
            log.warning("an Iceberg table is stalled", extra={"topic": topic, "reason": stalled[topic]})
        self._stalled = set(stalled)
