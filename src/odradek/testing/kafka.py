"""`Kafka` and `KafkaCluster`: a single broker or a cluster, as a context manager.

The data is kept in memory for the lifetime of the object. Data and addresses survive `stop` and `start`.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import timedelta
from itertools import count
from os import PathLike
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self, final

from odradek.base.identifiers import random_uuid, uuid_to_text
from odradek.base.real_time import real_monotonic_s
from odradek.broker.formatting import FormatRequest, InitialQuorum, format_directories
from odradek.client.formats.resolution import KeyType, ValueType
from odradek.client.record_types import SentKey, SentValue
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.value_text import given_text
from odradek.supervisor.free_ports import free_node_ports
from odradek.supervisor.node_defaults import SINGLE_NODE_PROPERTIES, replication_properties
from odradek.supervisor.server_kinds import CONNECT, CONSOLE, REGISTRY, REST, SQL
from odradek.testing.asking import TIMEOUT_S, ask
from odradek.testing.faults import Faults
from odradek.testing.fillable_disk import FillableDisk
from odradek.testing.held_ports import held_port
from odradek.testing.moved_time import MovedClock, TimeShift
from odradek.testing.node_thread import CLIENT_LISTENER, CONTROLLER_LISTENER, INNER_LISTENER, NodeThread
from odradek.testing.topics import Group, Topic, create_topic

if TYPE_CHECKING:
    from odradek.testing.services import Services

HOST: Final = "127.0.0.1"
NODES_DEFAULT: Final = 3
WAIT_S_MAX: Final = 10.0
_PAUSE_S: Final = 0.01
_DATA: Final = "/data"
# This address is never contacted, because a single voter needs no other controller.
_NO_CONTROLLER: Final = f"{HOST}:1"
# Nodes in one process can elect a leader very quickly.
_ELECTION_TIMEOUT_MS: Final = 200


@final
class Node:
    """One node: its disk, and its thread while it runs."""

    def __init__(self, properties: Mapping[str, str], shift: TimeShift, faults: Faults) -> None:
        self.disk = FillableDisk()
        self.client_address = ""
        self.inner_address = ""
        self._properties = dict(properties)
        self._shift = shift
        self._faults = faults
        self._thread: NodeThread | None = None

    @property
    def node_id(self) -> int:
        return int(self._properties["node.id"])

    @property
    def is_running(self) -> bool:
        return self._thread is not None

    @property
    def thread_id(self) -> int | None:
        """The thread in which the node runs; None while it is stopped."""
        return None if (thread := self._thread) is None else thread.thread_id

    def format(self, request: FormatRequest) -> None:
        """Format the empty disk for this node."""
        settings = load_broker_settings(self._properties)
        format_directories(settings, request, filesystem=self.disk, clock=MovedClock(self._shift), rng=random.Random())

    def start(self) -> None:
        """Start with the previous data and address. Does nothing if the node is running."""
        self.begin_start()
        self.finish_start()

    def begin_start(self) -> None:
        if self._thread is None:
            self._thread = NodeThread(self._properties, self.disk, self._shift, self._faults)
            self._thread.begin()

    def finish_start(self) -> None:
        assert self._thread is not None
        try:
            report = self._thread.wait_until_ready()
        except BaseException:
            self._thread = None
            raise
        self.client_address, self.inner_address = report.client_addresses
        self._properties |= _listeners(self.client_address, self.inner_address, self._controller_address())

    def stop(self) -> None:
        """Stop gracefully, as on SIGTERM. Does nothing if the node is stopped."""
        self.begin_stop()
        self.finish_stop()

    def begin_stop(self) -> None:
        if self._thread is not None:
            self._thread.begin_stop()

    def finish_stop(self) -> None:
        thread, self._thread = self._thread, None
        if thread is not None:
            thread.wait_until_stopped()

    def move_time(self, milliseconds: int) -> None:
        if self._thread is not None:
            self._thread.move_time(milliseconds)

    def _controller_address(self) -> str:
        return self._properties["listeners"].rpartition("://")[2]


class KafkaCluster:
    """A cluster of several nodes with a replication factor of up to three. `cluster.nodes[1].stop()` stops one node."""

    def __init__(self, nodes: int = NODES_DEFAULT, settings: Mapping[str, object] | None = None) -> None:
        """`settings` are broker settings as in `server.properties`, and apply to all nodes."""
        self.faults = Faults()
        self._shifts: dict[int, TimeShift] = {}
        self.nodes: dict[int, Node] = {}
        self._topic_numbers = count(1)
        for properties in self._properties(nodes, {name: given_text(name, value) for name, value in (settings or {}).items()}):
            shift, node_id = TimeShift(), int(properties["node.id"])
            self.nodes[node_id] = Node(properties, shift, self.faults)
        self._is_formatted = False
        self._services: Services | None = None

    def _properties(self, nodes: int, settings: Mapping[str, str]) -> Iterator[dict[str, str]]:
        first = free_node_ports(3 * nodes)
        clients, inner, controllers = ([f"{HOST}:{first + kind * nodes + index}" for index in range(nodes)] for kind in range(3))
        shared = {
            **SINGLE_NODE_PROPERTIES,
            **replication_properties(nodes),
            "controller.quorum.voters": ",".join(f"{index}@{address}" for index, address in enumerate(controllers, 1)),
            "controller.quorum.election.timeout.ms": str(_ELECTION_TIMEOUT_MS),
            **settings,
        }
        for index, addresses in enumerate(zip(clients, inner, controllers, strict=True), 1):
            yield {**shared, **_listeners(*addresses), "log.dirs": _DATA, "node.id": str(index)}

    _quorum = InitialQuorum.STATIC

    # Lifecycle

    def start(self) -> Self:
        """Start all stopped nodes, and wait until they accept clients."""
        if is_new := not self._is_formatted:
            request = FormatRequest(cluster_id=uuid_to_text(random_uuid(random.Random())), quorum=self._quorum)
            for node in self.nodes.values():
                node.format(request)
            self._is_formatted = True
        for node in self.nodes.values():
            node.begin_start()
        for node in self.nodes.values():
            node.finish_start()
        # A node is ready when it is unfenced itself, which can be before it has learned that the others are.
        if is_new and len(self.nodes) > 1 and not self.wait_until(self._all_list_each_other, timeout_s=TIMEOUT_S):
            self.stop()
            raise TimeoutError(f"the nodes started, but did not all list each other as brokers within {TIMEOUT_S:g} s")
        return self

    def _all_list_each_other(self) -> bool:
        views = (ask([address], lambda admin: admin.describe_topics([])) for address in self._inner_addresses())
        return all(view.brokers.keys() == self.nodes.keys() for view in views)

    def stop(self) -> None:
        """Stop all nodes. A later `start` resumes with the same data and addresses."""
        for node in self.nodes.values():
            node.begin_stop()
        for node in self.nodes.values():
            node.finish_stop()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.stop_services()
        self.stop()

    # Test API

    @property
    def bootstrap(self) -> str:
        """The addresses for `bootstrap.servers`."""
        return ",".join(node.client_address for node in self.nodes.values())

    def create_topic(
        self,
        name: str | None = None,
        *,
        partitions: int = 1,
        settings: Mapping[str, object] | None = None,
        key: KeyType[SentKey] | None = None,
        value: ValueType[SentValue] | None = None,
    ) -> Topic[SentKey, SentValue]:
        """Create a topic. Without a name, a unique one is generated. `key` and `value` are those of `topic`."""
        name = name or f"topic-{next(self._topic_numbers)}"
        topic = self.topic(name, key=key, value=value)
        create_topic(self._inner_addresses(), name, partitions, settings or {})
        return topic

    def apply(self, folder: str | PathLike[str], variables: Mapping[str, object] | None = None) -> Mapping[str, str]:
        """Apply a folder as `odradek apply` does. Returns the URLs of the services that it needs: `registry`, `connect` and `sql`."""
        services = self._started_services()
        services.apply(Path(folder), {name: given_text(name, value) for name, value in (variables or {}).items()})
        return services.urls

    @property
    def registry_url(self) -> str:
        """The schema registry's URL. Like the other services, it starts in a child process when its URL is first used."""
        return self._started_services().ready_url(REGISTRY)

    @property
    def connect_url(self) -> str:
        """The Connect worker's URL."""
        return self._started_services().ready_url(CONNECT)

    @property
    def sql_url(self) -> str:
        """The SQL server's URL, for `odradek.sql.connect`."""
        return self._started_services().ready_url(SQL)

    @property
    def postgres_url(self) -> str:
        """The SQL server's URL for PostgreSQL clients."""
        return self._started_services().postgres_url()

    @property
    def rest_url(self) -> str:
        """The REST proxy's URL."""
        return self._started_services().ready_url(REST)

    @property
    def console_url(self) -> str:
        """The web console's URL."""
        return self._started_services().ready_url(CONSOLE)

    def _started_services(self) -> Services:
        from odradek.testing.services import Services

        if self._services is None:
            self._services = Services(",".join(self._inner_addresses()))
        return self._services

    def stop_services(self) -> None:
        """Stop the services that `apply` or the use of a URL has started. Leaving the `with` block does this too."""
        services, self._services = self._services, None
        if services is not None:
            services.stop()

    def topic(
        self, name: str, *, key: KeyType[SentKey] | None = None, value: ValueType[SentValue] | None = None
    ) -> Topic[SentKey, SentValue]:
        """Return a handle for a topic, which must exist by the time it is used. `key` and `value` take a type or a serde."""
        return Topic(name, self._inner_addresses, key, value)

    def group(self, group_id: str) -> Group:
        """Return a handle for a consumer group."""
        return Group(group_id, self._inner_addresses)

    def advance(
        self,
        *,
        weeks: float = 0,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: float = 0,
        milliseconds: float = 0,
        microseconds: float = 0,
    ) -> None:
        """Advance the nodes' clocks. The arguments are those of `datetime.timedelta`: `advance(days=7, hours=1)`.

        Retention, session expiry and timeouts within that time become due immediately. Client clocks are not affected.
        """
        duration = timedelta(days, seconds, microseconds, milliseconds, minutes, hours, weeks)
        elapsed_ms = round(duration.total_seconds() * 1_000)
        if elapsed_ms < 0:
            raise ValueError("time can only move forward")
        for node in self.nodes.values():
            node.move_time(elapsed_ms)

    def wait_until(self, condition: Callable[[], bool], *, timeout_s: float = WAIT_S_MAX) -> bool:
        """Poll `condition` until it is true. Returns False on timeout."""
        deadline = real_monotonic_s() + timeout_s
        while not condition():
            if real_monotonic_s() > deadline:
                return False
            time.sleep(_PAUSE_S)
        return True

    def fill_disks(self) -> None:
        """Make all disk writes fail until `free_disks` is called."""
        for node in self.nodes.values():
            node.disk.is_full = True

    def free_disks(self) -> None:
        """Undo `fill_disks`."""
        for node in self.nodes.values():
            node.disk.is_full = False

    def _inner_addresses(self) -> Sequence[str]:
        return [node.inner_address for node in self.nodes.values() if node.is_running]


class Kafka(KafkaCluster):
    """One broker on a free port."""

    _quorum = InitialQuorum.STANDALONE

    def __init__(self, settings: Mapping[str, object] | None = None, *, port: int = 0) -> None:
        self._port = port
        super().__init__(1, settings)

    def _properties(self, nodes: int, settings: Mapping[str, str]) -> Iterator[dict[str, str]]:
        client_port = self._port or held_port(HOST, self)
        inner_port = held_port(HOST, self)
        yield {
            **SINGLE_NODE_PROPERTIES,
            "controller.quorum.bootstrap.servers": _NO_CONTROLLER,
            **settings,
            **_listeners(f"{HOST}:{client_port}", f"{HOST}:{inner_port}", f"{HOST}:0"),
            "log.dirs": _DATA,
        }


def _listeners(client: str, inner: str, controller: str) -> dict[str, str]:
    names: Collection[str] = (CLIENT_LISTENER, INNER_LISTENER, CONTROLLER_LISTENER)
    return {
        "listeners": ",".join(f"{name}://{address}" for name, address in zip(names, (client, inner, controller), strict=True)),
        "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in names),
        "inter.broker.listener.name": INNER_LISTENER,
        "controller.listener.names": CONTROLLER_LISTENER,
    }
