"""The process that keeps the Iceberg tables of a node's topics up to date. `odradek.broker.tables.keeper_process` starts it.

Its argument holds the settings. On standard input it reads one line of JSON with the client's security settings, and then one line with the
assigned partitions for each change. It exits when the input is closed.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import signal
import sys
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition, Uuid, uuid_to_text
from odradek.base.structured_log import LogFormat, configure
from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.serde.registry_client import RegistryClient
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable, OffsetsMoved
from odradek.tables.layout import Form

log = logging.getLogger("odradek.tables")

CLIENT_ID: Final = "odradek-tables"
TIMEOUT_S: Final = 30.0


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


@final
class Assignment:
    """The latest partition assignment, read from `stdin` by a dedicated thread. `login` is set before the first assignment."""

    def __init__(self) -> None:
        self.login: Mapping[str, str] = {}
        self.partitions: Mapping[str, list[int]] = {}
        self.is_known = threading.Event()

    def follow(self) -> None:
        """Read assignments until the input is closed, then exit the process."""
        self.login = json.loads(sys.stdin.readline() or "{}")
        for line in sys.stdin:
            self.partitions = json.loads(line)
            self.is_known.set()
        # A commit in progress is lost, as in a crash. The next commit includes its records.
        os._exit(0)


@final
class Keeper:
    """Updates all assigned topics in rounds. Blocking work runs in one thread."""

    def __init__(self, options: KeeperOptions, admin: AdminClient, pool: Executor) -> None:
        self._options = options
        self._admin = admin
        self._pool = pool
        self._opened: dict[tuple[str, Uuid], TopicKeeping] = {}
        self._values = RegisteredValues(RegistryClient(options.registry.split(","))) if options.registry else None

    async def run(self, assignment: Assignment) -> None:
        """Run rounds forever."""
        while True:
            assigned = assignment.partitions
            self._opened = {key: keeping for key, keeping in self._opened.items() if key[0] in assigned}
            for topic, partitions in assigned.items():
                await self._keep(topic, [TopicPartition(topic, index) for index in partitions])
            await asyncio.sleep(self._options.interval_ms / 1_000)

    async def _keep(self, topic: str, partitions: Sequence[TopicPartition]) -> None:
        """Run one round for one topic. Errors are logged, and the next round resumes from the table's positions."""
        try:
            count = await (await self._keeping(topic)).catch_up(partitions)
        except OffsetsMoved as moved:
            log.info("another node committed first", extra={"topic": topic, "reason": str(moved)})
        except OdradekError as error:
            log.warning("table update failed", extra={"topic": topic, "reason": str(error)})
        except Exception as error:  # catalogs and stores raise many libraries' errors, which must not affect other topics
            self._opened.clear()
            log.warning("table update failed", extra={"topic": topic, "reason": f"{type(error).__name__}: {error}"})
        else:
            if count:
                log.info("added records to a table", extra={"topic": topic, "records": count})

    async def _keeping(self, topic: str) -> TopicKeeping:
        described = (await self._admin.describe_topics([topic])).topics[topic]
        # A recreated topic is a different topic.
        key = (topic, described.topic_id)
        if key not in self._opened:
            options = self._options
            properties = catalog_properties(options.warehouse, options.catalog, os.environ)
            topic_id = uuid_to_text(described.topic_id)
            table = await asyncio.get_running_loop().run_in_executor(
                self._pool, IcebergTable, properties, options.namespace, topic, topic_id
            )
            reader = PartitionReader(self._admin.requester, TIMEOUT_S)
            form = Form.SCHEMA if options.has_schema_types else Form.AUTO
            self._opened[key] = TopicKeeping(topic, self._admin, reader, table, self._pool, self._values, form)
        return self._opened[key]


async def keep(options: KeeperOptions, assignment: Assignment) -> None:
    """Maintain the tables of the node that the options specify."""
    identity = ClientIdentity(CLIENT_ID, VERSION)
    connector = connector_for(load_client_settings({one.name: one for one in SECURITY_SETTINGS}, assignment.login))
    with ThreadPoolExecutor(1, "tables") as pool:
        async with connected(parse_addresses(options.bootstrap), identity, timeout_s=TIMEOUT_S, connector=connector) as admin:
            await Keeper(options, admin, pool).run(assignment)


def main() -> int:
    """Run until standard input is closed."""
    configure(sys.stderr, LogFormat.HUMAN, "INFO")
    # Ctrl-C at a terminal reaches both processes, but the node decides when this one stops.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    assignment = Assignment()
    threading.Thread(target=assignment.follow, name="assignment", daemon=True).start()
    assignment.is_known.wait()
    asyncio.run(keep(KeeperOptions(**json.loads(sys.argv[1])), assignment))
    return 0


if __name__ == "__main__":
    sys.exit(main())
