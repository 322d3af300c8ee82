"""Runs the applications of a rolling restart, and collects what they observe.

Each client library has one program with five roles. `producer` and `transactions` write consecutive numbers to the topic NAME-ROLE, one to
each partition, wait for the result, and pause for 50 ms. The consumers in `WRITER_OF` read them in the group NAME-ROLE, and commit or
acknowledge synchronously after each poll. A program prints `ROLE record NUMBER`, `ROLE error TEXT` and `ROLE closed`. A line on its
standard input stops the producers, and the end of the input stops the consumers.
"""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable
from odradek.client import NewTopic
from odradek.client.admin.core.config_calls import Resource
from odradek.client.blocking import Admin
from odradek.config.resource_type import ResourceType
from tests.support import reference_kafka
from tests.system.conformance.clients import toolchain

PARTITIONS: Final = 3
WRITERS: Final = ("producer", "transactions")
WRITER_OF: Final = {"classic": "producer", "consumer": "transactions", "share": "producer"}
# Longer than a share group's record lock and a consumer's session.
WAIT_S_MAX: Final = 90

# The command line for a bootstrap address, without the name.
Program = Callable[[str], Sequence[str]]


def java() -> Program:
    classes = reference_kafka.compiled_classes(Path(__file__).with_name("RestartClient.java"))
    options = reference_kafka.short_run("-Xmx256m")
    return lambda bootstrap: reference_kafka.java_command(options, "INFO", "RestartClient", [bootstrap], classes=classes)


def librdkafka() -> Program:
    return lambda bootstrap: [sys.executable, "-P", str(Path(__file__).with_name("restart_librdkafka.py")), bootstrap]


def franz_go(directory: Path) -> Program:
    program = directory / "franz-go"
    subprocess.run(["go", "build", "-o", program, "."], cwd=Path(toolchain.__file__).with_name("franz_go"), check=True)
    return lambda bootstrap: [str(program), bootstrap, "restart"]


def wait_until(condition: Callable[[], bool], what: str) -> None:
    """Raises:
    NotMeasurable: the condition did not hold in time.
    """
    deadline_s = time.monotonic() + WAIT_S_MAX
    while not condition():
        if time.monotonic() > deadline_s:
            raise NotMeasurable(f"waited {WAIT_S_MAX} s for {what}")
        time.sleep(0.2)


@dataclass(slots=True)
class Observed:
    """What one role has reported, with monotonic times. `records` has the first report of each number."""

    records: dict[int, float] = field(default_factory=dict)
    repeated_count: int = 0
    errors: list[tuple[float, str]] = field(default_factory=list)
    is_closed: bool = False

    def longest_pause_s(self, start_s: float, end_s: float) -> float:
        """The longest time without a new record in one partition."""
        times: list[list[float]] = [[start_s] for _ in range(PARTITIONS)]
        for number, at_s in self.records.items():
            if start_s < at_s < end_s:
                times[number % PARTITIONS].append(at_s)
        return max(later - earlier for of_partition in times for earlier, later in pairwise([*of_partition, end_s]))


class Application:
    """A running program. Its log is written to `directory`."""

    def __init__(self, name: str, program: Program, bootstrap: str, directory: Path) -> None:
        self.name = name
        self.roles = {role: Observed() for role in (*WRITERS, *WRITER_OF)}
        with Admin(bootstrap) as admin:
            admin.create_topics({f"{name}-{role}": NewTopic(partition_count=PARTITIONS, replication_factor=3) for role in WRITERS}).all()
            admin.settings.alter({Resource(ResourceType.GROUP, f"{name}-share"): {"share.auto.offset.reset": "earliest"}}).all()
        with (directory / f"{name}.log").open("wb") as log:
            self._process = subprocess.Popen([*program(bootstrap), name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            role, event, *detail = line.decode().strip().split(maxsplit=2)
            observed = self.roles[role]
            if event == "closed":
                observed.is_closed = True
            elif event == "error":
                observed.errors.append((time.monotonic(), detail[0]))
            elif int(detail[0]) in observed.records:
                observed.repeated_count += 1
            else:
                observed.records[int(detail[0])] = time.monotonic()

    def wait_for_progress(self, since_s: float) -> None:
        """Wait until every role has had a new record in every partition."""
        for role, observed in self.roles.items():

            def has_progressed(records: dict[int, float] = observed.records) -> bool:
                return len({number % PARTITIONS for number, at_s in records.copy().items() if at_s > since_s}) == PARTITIONS

            try:
                wait_until(has_progressed, f"the role {role} of {self.name} to make progress")
            except NotMeasurable as reason:
                raise NotMeasurable(f"{reason}; its last errors: {[text for _, text in observed.errors[-3:]]}") from None

    def lost_count(self) -> int:
        """The acknowledged records that a consumer has not received."""
        return sum(len(set(self.roles[writer].records) - set(self.roles[reader].records)) for reader, writer in WRITER_OF.items())

    def finish(self) -> None:
        """Stop the producers, and let the consumers catch up."""
        assert self._process.stdin is not None
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        wait_until(lambda: all(self.roles[role].is_closed for role in WRITERS), f"the producers of {self.name} to close")
        with suppress(NotMeasurable):
            wait_until(lambda: not self.lost_count(), "the remaining records")

    def close(self) -> None:
        """Kill the program, because Java's share consumer can take 30 s to close after a restart."""
        with self._process:
            self._process.kill()
            self._reader.join()
