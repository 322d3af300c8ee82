"""A group whose members come, go, die and fall silent all the time, over two hundred partitions that are written to meanwhile.

Fifty members live in five processes. Every moment one joins or leaves; every few seconds a whole process is killed with SIGKILL, or made to
stand still: for a moment, or until its members are thought dead, so that they wake up among owners of what they believe to have. Afterwards
what all have noted is checked (`ownership`).

    make churn SECONDS=120 SEED=7 PROTOCOL=consumer
    make churn SEED=7 AGAINST=kafka                   the same blows to a group of Apache Kafka, to compare with

A seed repeats the plan, not the microsecond; what a failed scenario leaves behind is kept and named.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from confluent_kafka import Consumer
from confluent_kafka import TopicPartition as ConsumedPartition

from odradek.base.identifiers import TopicPartition
from tests.support.odradek_node import OdradekNode
from tests.support.polling import wait_until
from tests.support.reference_kafka import ReferenceNode
from tests.support.runnable_clock import RunnableClock
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.integration.members import CLASSIC, CONSUMER, NODE_SETTINGS, POLL_INTERVAL_MS, SESSION_MS, now_ms
from tests.system.integration.ownership import (
    Assigned,
    Ended,
    Expectation,
    Note,
    Read,
    Released,
    StoodStill,
    Verdict,
    as_line,
    from_line,
    verdict_on,
)
from tests.system.integration.steady_writer import SteadyWriter

ODRADEK: Final = "odradek"
KAFKA: Final = "kafka"
TOPIC: Final = "churned"
PARTITION_COUNT: Final = 200
PROCESS_COUNT: Final = 5
MEMBERS: Final = 50
# The share by which the number of members varies.
MEMBERS_SPREAD: Final = 0.2
RECORDS_PER_SECOND: Final = 500
# Between two blows to whole processes, so that what one of them costs can be told from what the next one does.
BLOWS_EVERY_S: Final = 7.0
STEPS_EVERY_S: Final = 0.6
# What a machine that runs other tests beside this one adds to the times that a group is given.
SLOWNESS_MS_MAX: Final = 5_000
# As long as it takes to find out that an owner is dead, and a rebalance that somebody else does not come to. In the classic protocol nobody
# has anything new until all have come and the leader has assigned it. One that is gone by then costs two sessions
# (`test_leader_that_dies_with_one_who_waits_for_its_assignment_holds_up_the_others_for_two_sessions`), and the next blow falls before they
# are over. That is the protocol and not the coordinator: in six scenarios each (seeds 7, 7, 11, 23, 42, 42, of 90 seconds on a busy
# machine) Apache Kafka 4.3.1 left a partition without an owner for at most 20.3, 10.3, 14.7, 12.2, 16.7 and 25.4 s, Odradek for 23.3, 13.3,
# 8.2, 16.0, 12.2 and 16.2 s; of a hundred changes of an owner one took longer than 14.4 s there and 14.9 s here, and 75 of 251 generations
# there and 65 of 244 here ended without an assignment.
WITHOUT_OWNER_MS_MAX: Final = {
    CONSUMER: SESSION_MS + POLL_INTERVAL_MS + SLOWNESS_MS_MAX,
    CLASSIC: 2 * (SESSION_MS + POLL_INTERVAL_MS) + SLOWNESS_MS_MAX,
}
# How much longer a scenario goes on in which nobody has been thought dead yet.
LOSS_SECONDS_MAX: Final = 180
READ_SECONDS_MAX: Final = 60
END_SECONDS_MAX: Final = 60
_FAULTS_SHOWN_MAX: Final = 20
_PROJECT: Final = Path(__file__).resolve().parents[3]


@dataclass(slots=True)
class Outcome:
    """What was done to the group, and what it came to."""

    joined: int = 0
    left: int = 0
    processes_killed: int = 0
    processes_stopped: int = 0
    # This time counts neither for the deadlines nor for the intervals between faults.
    node_cpu_wait_s: float = 0.0
    verdict: Verdict = field(default_factory=Verdict)

    def __str__(self) -> str:
        return (
            f"{self.joined} members joined, {self.left} left, {self.processes_killed} processes killed, "
            f"{self.processes_stopped} made to stand still; the node waited {self.node_cpu_wait_s:.0f} s for a CPU; {self.verdict}"
        )


class Crowd:
    """One process of members, as seen from outside."""

    def __init__(self, directory: Path, name: str, protocol: str, bootstrap: str) -> None:
        self.name = name
        self.notes_file = directory / f"{name}.notes"
        # What is noted of its members and not by them.
        self.outside_file = directory / f"{name}.outside-notes"
        self.errors_file = directory / f"{name}.errors"
        self.present: list[str] = []
        self.stopped_ms: int | None = None
        self._everybody: list[str] = []
        command = [sys.executable, "-m", "tests.system.integration.member_process", protocol, bootstrap, TOPIC, str(self.notes_file)]
        environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(_PROJECT / "src"), str(_PROJECT)])}
        with self.errors_file.open("w") as errors:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=errors, text=True, bufsize=1, env=environment)

    def join(self, seed: int) -> None:
        name = f"{self.name}-{len(self._everybody)}"
        self._everybody.append(name)
        self.present.append(name)
        self._send_line(f"join {name} {seed}")

    def leave(self, name: str) -> None:
        self.present.remove(name)
        self._send_line(f"leave {name}")

    def kill(self) -> None:
        """SIGKILL, whatever it does at the moment."""
        self._process.kill()
        self._process.wait()
        self._note(Ended(member=name, at_ms=now_ms()) for name in self._everybody)

    def stop(self) -> None:
        """Have it stand still, without a word to anybody."""
        self.stopped_ms = now_ms()
        self._process.send_signal(signal.SIGSTOP)

    def go_on(self) -> None:
        """It never knows that it stood still, but by the clock."""
        assert self.stopped_ms is not None
        still_ms, until_ms = self.stopped_ms, now_ms()
        self._note(StoodStill(member=name, at_ms=still_ms, until_ms=until_ms) for name in self._everybody)
        self.stopped_ms = None
        self._process.send_signal(signal.SIGCONT)

    def begin_end(self) -> None:
        """Have everybody leave."""
        assert self._process.stdin is not None
        self._process.stdin.close()

    def await_end(self) -> None:
        """Raises AssertionError when a member has failed."""
        try:
            exit_code = self._process.wait(END_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            exit_code = self._process.wait()
        assert exit_code == 0, f"{self.name} ended with {exit_code}: {self.errors_file.read_text()[-2000:]}"

    def notes(self) -> list[Note]:
        """What its members have noted, and what was noted of them. A kill can tear the last line."""
        files = [file for file in (self.notes_file, self.outside_file) if file.exists()]
        lines = [line for file in files for line in file.read_text().splitlines(keepends=True)]
        return [from_line(line) for line in lines if line.endswith("\n")]

    def _note(self, notes: Iterable[Note]) -> None:
        with self.outside_file.open("a") as file:
            file.writelines(map(as_line, notes))

    def _send_line(self, line: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(line + "\n")


class Churn:
    """One scenario, from an empty node to its verdict."""

    def __init__(
        self, directory: Path, protocol: str, seed: int, seconds: float, *, against: str = ODRADEK, members: int = MEMBERS
    ) -> None:
        self._members = members
        self._directory = directory
        self._protocol = protocol
        self._seconds = seconds
        self._rng = random.Random(seed)
        settings = dict(NODE_SETTINGS) | {"auto.create.topics.enable": "false"}
        self._node = ReferenceNode(directory, settings) if against == KAFKA else OdradekNode(directory, settings)
        self._partitions = [TopicPartition(TOPIC, n) for n in range(PARTITION_COUNT)]
        self._crowds: list[Crowd] = []
        self._all_crowds: list[Crowd] = []
        self._outcome = Outcome()
        self._wakes_s = 0.0

    def run(self) -> Outcome:
        """Raises AssertionError when the scenario cannot go on; a promise that was broken is in the outcome."""
        self._node.start()
        try:
            with RunnableClock(self._node.process_id) as self._clock:
                return self._live()
        finally:
            for crowd in self._crowds:
                crowd.kill()
            self._node.stop()

    def _live(self) -> Outcome:
        bootstrap = self._node.bootstrap
        Librdkafka(bootstrap).create_topic(TOPIC, partition_count=PARTITION_COUNT)
        self._commit_beginnings(bootstrap)
        writer = SteadyWriter(bootstrap, self._partitions, self._rng.randrange(1 << 30), records_per_second=RECORDS_PER_SECOND)
        writer.start()
        for _ in range(PROCESS_COUNT):
            self._new_crowd()
        self._disturb()
        wait_until(lambda: sum(writer.written.values()) > self._seconds * RECORDS_PER_SECOND / 5, "enough records")
        writer.settle()
        self._await_all_read(writer.written)
        ends_ms = now_ms()
        self._outcome.node_cpu_wait_s = self._clock.waited_s
        for crowd in self._crowds:
            crowd.begin_end()
        while self._crowds:
            self._crowds[-1].await_end()
            self._crowds.pop()
        notes = [note for crowd in self._all_crowds for note in crowd.notes()]
        expected = Expectation(
            ends={partition.partition: end for partition, end in writer.written.items()},
            # A new group has owners when the first of its members have found each other, however long their processes took to start.
            begins_ms=min((note.at_ms for note in notes if isinstance(note, Assigned)), default=ends_ms),
            ends_ms=ends_ms,
            without_owner_ms_max=WITHOUT_OWNER_MS_MAX[self._protocol],
            deadline_clock=self._clock.at_ms,
        )
        self._outcome.verdict = verdict_on(notes, expected)
        return self._outcome

    def _commit_beginnings(self, bootstrap: str) -> None:
        """A member that finds no commit asks where the log begins; librdkafka, if it had to ask twice, goes there twice."""
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": TOPIC, "enable.auto.commit": False})
        consumer.commit(offsets=[ConsumedPartition(TOPIC, n, 0) for n in range(PARTITION_COUNT)], asynchronous=False)
        consumer.close()

    # The plan

    def _disturb(self) -> None:
        """Join, leave, kill and stop for as long as was asked, and until somebody who stood still has lost what he had.

        On a slow machine one rebalance can take most of a short scenario, and who stood still then had nothing.
        """
        end_s = self._clock.now_s() + self._seconds
        next_blow_s = self._clock.now_s() + BLOWS_EVERY_S
        while (now_s := self._clock.now_s()) < end_s or (
            now_s < end_s + LOSS_SECONDS_MAX and not (self._outcome.processes_stopped and self._has_anybody_lost())
        ):
            self._wake_who_slept_enough()
            if now_s >= next_blow_s:
                next_blow_s = now_s + BLOWS_EVERY_S * (1 + 0.3 * self._rng.random())
                self._strike()
            else:
                self._join_or_leave()
            self._clock.sleep(STEPS_EVERY_S * 2 * self._rng.random())
        for crowd in self._crowds:
            if crowd.stopped_ms is not None:
                crowd.go_on()

    def _has_anybody_lost(self) -> bool:
        notes = (note for crowd in self._all_crowds for note in crowd.notes() if isinstance(note, Released))
        return any(note.is_lost and note.partitions for note in notes)

    def _join_or_leave(self) -> None:
        awake = [crowd for crowd in self._crowds if crowd.stopped_ms is None]
        population = sum(len(crowd.present) for crowd in self._crowds)
        crowd = self._rng.choice(awake)
        surplus, spread = population - self._members, self._members * MEMBERS_SPREAD
        is_joining = surplus <= -spread or (surplus < spread and self._rng.random() < 0.5)
        if is_joining or not crowd.present:
            self._join(crowd)
        else:
            crowd.leave(self._rng.choice(crowd.present))
            self._outcome.left += 1

    def _strike(self) -> None:
        awake = [crowd for crowd in self._crowds if crowd.stopped_ms is None]
        crowd = self._rng.choice(awake)
        # Each in turn, so that a short scenario has both.
        if self._outcome.processes_killed <= self._outcome.processes_stopped:
            crowd.kill()
            self._crowds.remove(crowd)
            self._outcome.processes_killed += 1
            self._new_crowd()
        else:
            crowd.stop()
            self._outcome.processes_stopped += 1
            is_short = self._outcome.processes_stopped % 2 == 0 and self._has_anybody_lost()
            self._wakes_s = self._clock.now_s() + (SESSION_MS / 3 if is_short else SESSION_MS + 1500) / 1000

    def _wake_who_slept_enough(self) -> None:
        for crowd in self._crowds:
            if crowd.stopped_ms is not None and self._clock.now_s() >= self._wakes_s:
                crowd.go_on()

    def _new_crowd(self) -> None:
        crowd = Crowd(self._directory, f"crowd-{len(self._all_crowds)}", self._protocol, self._node.bootstrap)
        self._crowds.append(crowd)
        self._all_crowds.append(crowd)
        for _ in range(self._members // PROCESS_COUNT):
            self._join(crowd)

    def _join(self, crowd: Crowd) -> None:
        crowd.join(self._rng.randrange(1 << 30))
        self._outcome.joined += 1

    # The end

    def _await_all_read(self, written: dict[TopicPartition, int]) -> None:
        """Until every last record has been read; what does not come is the checker's business."""
        deadline = self._clock.now_s() + READ_SECONDS_MAX
        while self._clock.now_s() < deadline:
            read = [note for crowd in self._all_crowds for note in crowd.notes() if isinstance(note, Read)]
            last: dict[int, int] = {}
            for note in read:
                last[note.partition] = max(note.last, last.get(note.partition, -1))
            if all(last.get(partition.partition, -1) == end - 1 for partition, end in written.items()):
                return
            time.sleep(0.5)


def main() -> int:
    parser = argparse.ArgumentParser(prog="churn", description="Members of a group come, go, die and fall silent.")
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--protocol", choices=[CLASSIC, CONSUMER])
    parser.add_argument("--against", choices=[ODRADEK, KAFKA], default=ODRADEK)
    options = parser.parse_args()
    has_failed = False
    for protocol in [options.protocol] if options.protocol else [CLASSIC, CONSUMER]:
        directory = Path(tempfile.mkdtemp(prefix="odradek-churn-"))
        outcome = Churn(directory, protocol, options.seed, options.seconds, against=options.against).run()
        print(f"{options.against}, {protocol}, seed {options.seed}: {outcome}", flush=True)
        if outcome.verdict.faults:
            has_failed = True
            print(*outcome.verdict.faults[:_FAULTS_SHOWN_MAX], f"kept: {directory}", sep="\n", flush=True)
        else:
            shutil.rmtree(directory)
    return 1 if has_failed else 0


if __name__ == "__main__":
    sys.exit(main())
