"""The process that keeps the Iceberg tables of a node's topics up to date. `odradek.broker.tables.keeper_process` starts it.

On standard input it reads one line of JSON with its settings, one with the client's security settings, and then one line with the
assigned partitions and modes for each change. It exits when the input is closed. On standard output it reports its progress as lines of
JSON (see `odradek.broker.tables.progress`).
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Final, final

import pyarrow as pa
from pyiceberg.exceptions import BadRequestError

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition, Uuid, uuid_to_text
from odradek.base.structured_log import LogFormat, configure
from odradek.broker.tables.assignment import AssignedTable, ClusterHistory
from odradek.changes.placeholders import Placeholder
from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.rounds import ROUNDS_MAX, Rounds
from odradek.iceberg.table_owner import ClusterAsOwner
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.serde.registry_client import RegistryClient
from odradek.tables.catalog import catalog_properties
from odradek.tables.catalog_timeouts import set_catalog_timeouts
from odradek.tables.iceberg_table import IcebergTable, OffsetsMoved
from odradek.tables.layout import Form
from odradek.tables.snapshot_expiry import MAX_AGE_PROPERTY

log = logging.getLogger("odradek.tables")

CLIENT_ID: Final = "odradek-tables"
TIMEOUT_S: Final = 30.0
# The process sends a heartbeat and retries the failed topics this often.
RETRY_S: Final = 10.0
# The snapshots of a new table are retained for this many commit intervals, so their number does not depend on the interval.
RETAINED_INTERVALS: Final = 60
MAINTENANCE_STEPS_MAX: Final = 4
# The threads of several rounds write reports.
_OUTPUT_LOCK: Final = threading.Lock()


@final
@dataclass(frozen=True, slots=True)
class KeeperOptions:
    """The settings passed by the node."""

    bootstrap: str
    warehouse: str
    catalog: str
    namespace: str
    interval_ms: int
    registry: str
    has_schema_types: bool
    registry_settings: Mapping[str, str] | None = None


@final
class Assignment:
    """The latest partition assignment, read from `stdin` by a dedicated thread. `login` is set before the first assignment."""

    def __init__(self) -> None:
        self.login: Mapping[str, str] = {}
        self.tables: Mapping[str, AssignedTable] = {}
        self.is_known = threading.Event()

    def follow(self) -> None:
        """Read assignments until the input is closed, then exit the process."""
        self.login = json.loads(sys.stdin.readline() or "{}")
        for line in sys.stdin:
            self.tables = {topic: AssignedTable(*fields) for topic, fields in json.loads(line).items()}
            self.is_known.set()
        # A commit in progress is lost, as in a crash. The next commit includes its records.
        os._exit(0)


@final
class Keeper:
    """Updates all assigned topics in rounds. Blocking work runs in `pool`, which needs a thread for each round in progress."""

    def __init__(self, options: KeeperOptions, admin: AdminClient, pool: Executor) -> None:
        self._options = options
        self._admin = admin
        self._pool = pool
        self._opened: dict[str, tuple[tuple[Uuid, bool, str], TopicKeeping]] = {}
        self._failed: set[str] = set()
        self._registry = RegistryClient(options.registry.split(","), options.registry_settings) if options.registry else None
        self._rounds = Rounds(pa.total_allocated_bytes)

    async def run(self, assignment: Assignment) -> None:
        """Run rounds forever."""
        due_s = time.monotonic()
        while True:
            assigned, is_round = assignment.tables, time.monotonic() >= due_s
            self._opened = {topic: opened for topic, opened in self._opened.items() if topic in assigned}
            self._failed &= set(assigned)
            _report({"waits_s": {topic: int(wait_s) for topic, wait_s in self._rounds.waits_s().items() if wait_s >= RETRY_S}})
            for topic in assigned:
                if is_round or topic in self._failed:
                    self._rounds.start(topic, partial(self._keep, topic, assignment, is_retry=not is_round))
            if is_round:
                due_s = time.monotonic() + self._options.interval_ms / 1_000
            await asyncio.sleep(min(RETRY_S, due_s - time.monotonic()))

    async def _keep(self, topic: str, assignment: Assignment, *, is_retry: bool) -> None:
        """Run one round for one topic. Errors are logged, and the next round resumes from the table's positions."""
        assigned = assignment.tables.get(topic)
        if assigned is None:
            return
        partitions = [TopicPartition(topic, index) for index in assigned.partitions]
        try:
            keeping = await self._keeping(topic, assigned)
            keeping.placeholder = Placeholder(assigned.placeholder)
            keeping.keeps_misfits = assigned.keeps_misfits
            count = await keeping.catch_up(partitions)
        except OffsetsMoved as moved:
            log.info("another node committed first", extra={"topic": topic, "reason": str(moved)})
        except Exception as error:  # catalogs and stores raise many libraries' errors, which must not affect other topics
            if not isinstance(error, OdradekError):
                self._opened.pop(topic, None)
            if not is_retry:
                log.warning("table update failed", extra={"topic": topic, "reason": _reason(error)})
            self._failed.add(topic)
            _report({"topic": topic, "error": _reason(error)[:500]})
        else:
            self._failed.discard(topic)
            _report({"topic": topic, "may_differ": keeping.may_differ, "is_undecoded": keeping.is_undecoded})
            if count:
                log.info("added records to a table", extra={"topic": topic, "records": count})
            # One node maintains each table, so that no work is done twice.
            if TopicPartition(topic, 0) in partitions:
                await self._maintain(topic, keeping)

    async def _maintain(self, topic: str, keeping: TopicKeeping) -> None:
        try:
            for _ in range(MAINTENANCE_STEPS_MAX):
                if not await keeping.maintain(time.time_ns() // 1_000_000):
                    break
        except Exception as error:  # as in `_keep`
            log.warning(
                "table maintenance failed",
                extra={
                    "topic": topic,
                    "reason": _reason(error),
                    "help": "check the table's properties and the permission to delete files; the next maintenance retries",
                },
            )

    async def _keeping(self, topic: str, assigned: AssignedTable) -> TopicKeeping:
        described = (await self._admin.describe_topics([topic])).topics[topic]
        # A recreated topic is a different topic.
        identity = (described.topic_id, assigned.is_keyed, assigned.name)
        opened = self._opened.get(topic)
        if opened is None or opened[0] != identity:
            options = self._options
            properties = catalog_properties(options.warehouse, options.catalog, os.environ)
            topic_id = uuid_to_text(described.topic_id)
            defaults = {MAX_AGE_PROPERTY: str(RETAINED_INTERVALS * options.interval_ms)}
            open_table = partial(
                IcebergTable, properties, options.namespace, assigned.name, topic_id, is_keyed=assigned.is_keyed, defaults=defaults
            )
            table = await asyncio.get_running_loop().run_in_executor(self._pool, open_table)
            reader = PartitionReader(self._admin.requester, TIMEOUT_S)
            form = Form.SCHEMA if options.has_schema_types else Form.AUTO
            values = None if self._registry is None else RegisteredValues(self._registry, unwraps_events=assigned.is_keyed)
            keeping = TopicKeeping(topic, self._admin, reader, table, self._pool, values, form, partial(self._on_step, topic))
            opened = self._opened[topic] = identity, keeping
        leader_epochs = {index: partition.leader_epoch for index, partition in described.partitions.items()}
        opened[1].set_owner(ClusterAsOwner(ClusterHistory(*assigned.history), leader_epochs))
        return opened[1]

    def _on_step(self, topic: str, report: Mapping[str, object]) -> None:
        self._rounds.on_step(topic)
        if report:
            _report(report)


def _reason(error: Exception) -> str:
    if isinstance(error, BadRequestError):
        return f"the catalog rejected a request (if it does not allow the table's name, set odradek.iceberg.table on the topic): {error}"
    return str(error) if isinstance(error, OdradekError) else f"{type(error).__name__}: {error}"


def _report(report: Mapping[str, object]) -> None:
    with _OUTPUT_LOCK:
        print(json.dumps(report), flush=True)


async def keep(options: KeeperOptions, assignment: Assignment) -> None:
    """Maintain the tables of the node that the options specify."""
    identity = ClientIdentity(CLIENT_ID, VERSION)
    connector = connector_for(load_client_settings({one.name: one for one in SECURITY_SETTINGS}, assignment.login))
    with ThreadPoolExecutor(ROUNDS_MAX, "tables") as pool:
        async with connected(parse_addresses(options.bootstrap), identity, timeout_s=TIMEOUT_S, connector=connector) as admin:
            await Keeper(options, admin, pool).run(assignment)


def main() -> int:
    """Run until standard input is closed."""
    configure(sys.stderr, LogFormat.HUMAN, "INFO")
    # Ctrl-C at a terminal reaches both processes, but the node decides when this one stops.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    set_catalog_timeouts()
    options = sys.stdin.readline()
    assignment = Assignment()
    threading.Thread(target=assignment.follow, name="assignment", daemon=True).start()
    assignment.is_known.wait()
    asyncio.run(keep(KeeperOptions(**json.loads(options)), assignment))
    return 0
