"""Creates the Kafka clients of a worker from the application's settings."""

from __future__ import annotations

import random
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, final
from uuid import UUID

from odradek.client import Admin, Connector, Consumer, PartitionAssignor, Producer, TokenSource, TopicPartition
from odradek.client.connection.connector import connector_for
from odradek.client.producer.failures import log_failure
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.streams.assignment.high_availability import Placement
from odradek.streams.settings import CLIENT_ID, StreamsSettings

if TYPE_CHECKING:
    from odradek.streams.runtime.cohort import Cohorts
    from odradek.streams.runtime.fault_log import FaultLog
    from odradek.streams.runtime.group.write_lease import WriteLease
    from odradek.streams.runtime.time_sharing import TimeAccount


@dataclass(frozen=True, slots=True, kw_only=True)
class Environment:
    """What an instance takes from its machine. `connector` and `token` are passed to every client; a simulation replaces the rest."""

    connector: Connector | None = None
    token: TokenSource | None = None
    new_rng: Callable[[], random.Random] = field(default=random.Random)
    time_ns: Callable[[], int] = field(default=time.time_ns)
    # False on virtual time, where nothing can block.
    uses_threads: bool = True
    # While this returns True, the workers keep their tasks and answer queries, but process no records.
    is_paused: Callable[[], bool] = field(default=lambda: False)
    # Awaited after each assignment, before its tasks start. If it returns False, the worker stops.
    confirm_assignment: Callable[[], Awaitable[bool]] | None = None
    # Whether a worker takes its input in large batches. With a backlog it then commits less often, unless the application sets an interval.
    batches_backlog: bool = False
    # Workers with the same `cohorts`, `owner` and settings share their fetching and their transactions.
    cohorts: Cohorts | None = None
    owner: str | None = None
    # Whether each worker has its own thread, which then also calls `is_paused`.
    isolates_workers: bool = False
    # With an account, each worker runs its tasks in a `TaskThread`. They must have one input each, and no async operators or global stores.
    time_account: TimeAccount | None = None
    # The group's leader calls this for each assignment, with the classic protocol.
    placement: Callable[[], Placement | None] = field(default=lambda: None)
    # Every task commits these values with its offsets. The owner of the instance may add some at any time.
    offset_values: dict[str, int] = field(default_factory=dict, compare=False)
    # Called before a task starts, with the id of each input's topic and with the values that the task commits with its offsets.
    on_task_start: Callable[[Mapping[TopicPartition, str], dict[str, int]], None] = field(default=lambda topic_ids, values: None)
    # Called before the stores show a commit, with the values of the previous commit by input partition. Only the worker's process calls it.
    before_local_commit: Callable[[Mapping[TopicPartition, dict[str, int]]], None] | None = None
    # Where to start in partitions without a committed offset. The application accounts for the earlier records.
    start_offsets: Mapping[TopicPartition, int] = field(default_factory=dict, compare=False)
    # Whether the application reports its results as wrong after an input was recreated, or retention has overtaken a running
    # task. Otherwise the runtime stops it.
    reports_lost_input: bool = False
    # Whether the program is compared with its deployed state, and takes over its generated names. The runtime then also checks its ACLs,
    # prepares its output topics and realigns its input.
    compares_program: bool = False
    # Whether the runtime only adopts partitioners and realigns input. The application must have had this setting since its first start.
    places_input: bool = False
    # If set, this receives the faults of the state, and the application reports them in place of the runtime.
    fault_log: FaultLog | None = None

    def now_ms(self) -> int:
        """The wall-clock time."""
        return self.time_ns() // 1_000_000


@final
class Clients:
    """The client ids and the transactional id follow Kafka Streams' scheme. Workers are numbered from 1."""

    def __init__(self, settings: StreamsSettings, environment: Environment, process_id: UUID, worker_number: int) -> None:
        self.settings = settings
        self.environment = environment
        self.process_id = process_id
        self.worker_number = worker_number
        self.name = f"{settings[CLIENT_ID] or f'{settings.application_id}-{process_id}'}-StreamThread-{worker_number}"
        self.main_consumer_settings = settings.main_consumer(f"{self.name}-consumer", worker_number)

    def main_consumer(self, assignors: Sequence[PartitionAssignor] | None = None) -> Consumer:
        """The consumer of the source topics."""
        return self._consumer(self.main_consumer_settings, assignors)

    def shared_consumer(self) -> Consumer:
        """The consumer of a cohort. It has no group, and never resets a position."""
        settings = {name: value for name, value in self.main_consumer_settings.items() if not name.startswith("group.")}
        return self._consumer(settings | {"client.id": f"{self.name}-shared-consumer", "auto.offset.reset": "none"}, None)

    def changelog_consumer(self, role: str) -> Consumer:
        """The `restore` or the `global` consumer."""
        return self._consumer(self.settings.changelog_consumer(role, f"{self.name}-{role}-consumer"), None)

    def sampling_consumer(self, *, is_processed: bool) -> Consumer:
        """Reads input without waiting for open transactions. Of processed input, it reads only what the tasks have read."""
        settings = self.settings.changelog_consumer("restore", f"{self.name}-sampling-consumer")
        isolation = self.main_consumer_settings.get("isolation.level", "read_committed") if is_processed else "read_uncommitted"
        return self._consumer(settings | {"isolation.level": isolation, "auto.offset.reset": "earliest"}, None)

    def offset_writer(self) -> Consumer:
        """Commits offsets for the application's group without joining it."""
        settings = self.settings.changelog_consumer("restore", f"{self.name}-offset-consumer")
        return self._consumer(settings | {"group.id": self.settings.application_id, "auto.offset.reset": "earliest"}, None)

    def _consumer(self, settings: dict[str, object], assignors: Sequence[PartitionAssignor] | None) -> Consumer:
        given = self.environment
        return Consumer(
            None, settings, assignors=assignors, connector=given.connector, token=given.token, rng=given.new_rng(), time_ns=given.time_ns
        )

    @property
    def producer_settings(self) -> dict[str, object]:
        return self.settings.producer(f"{self.name}-producer", f"{self.settings.application_id}-{self.process_id}-{self.worker_number}")

    @property
    def waits_for_replicas(self) -> bool:
        return str(self.producer_settings.get("acks", "all")) in ("all", "-1")

    def producer(self, extra: Mapping[str, object] | None = None, *, lease: WriteLease | None = None) -> Producer:
        """The producer of output and changelog records."""
        given, settings = self.environment, {**self.producer_settings, **(extra or {})}
        connector = given.connector
        if lease is not None:
            connector = lease.restrict(connector or connector_for(load_client_settings(PRODUCER_SETTINGS, settings), given.token))
        return Producer(
            None, settings, connector=connector, token=given.token, rng=given.new_rng(), time_ns=given.time_ns, on_failure=log_failure
        )

    def plain_producer(self) -> Producer:
        """Writes unordered records outside the worker's transactions."""
        given = self.environment
        settings = {name: value for name, value in self.producer_settings.items() if not name.startswith("transaction")}
        settings |= {"enable.idempotence": False, "linger.ms": 0}
        return Producer(None, settings, connector=given.connector, token=given.token, rng=given.new_rng(), time_ns=given.time_ns)

    def admin(self) -> Admin:
        """The admin client."""
        given = self.environment
        return Admin(None, self.settings.admin(f"{self.name}-admin"), connector=given.connector, token=given.token, rng=given.new_rng())
