"""Runs six programs that set no option through generated faults, and compares their results with a plain loop.

The faults are kills, outages of the broker and of a handler's service, rejected writes, aborted transactions, topic growth and retention.
A program that raises is started again. When the faults have ended, each result must become right. Only the Streams application may instead
keep raising, and only after growth or retention. A log line excuses nothing. The seed fixes the events, but not their timing.
"""

import random
import time

from odradek.base.share_dlq_names import share_dlq_name
from odradek.client import TopicPartition, librdkafka_partitioner
from odradek.client.blocking import Admin, Producer
from odradek.testing import Kafka
from tests.support.polling import Deadline
from tests.system.default_programs import expected
from tests.system.default_programs.programs import INPUT, OUTAGE_FILE, VARIANTS
from tests.system.default_programs.supervisor import Supervised

OUTPUTS = ("written", "handled", "copied", "listed")
EVENT_COUNT = 14
PARTITIONS_MAX = 3
# Longer than a session, so that a group does not wait for a killed member.
SESSION_S = 46
# A program whose attempts fail this often without a fault has stopped for good.
FINAL_FAILURES = 2


class Run:
    def __init__(self, seed, kafka, admin, folder):
        self._rng = random.Random(seed)
        self._kafka = kafka
        self._admin = admin
        self._folder = folder
        self._orders = expected.Orders()
        self._next_number = 0
        # The numbers of the committed orders of each partition, by offset.
        self._numbers = [{} for _ in range(self._rng.randint(1, PARTITIONS_MAX))]
        self._partitioner = self._rng.choice([None, librdkafka_partitioner])
        self._programs = {name: Supervised(self._rng.choice(variants), kafka.bootstrap, folder) for name, variants in VARIANTS.items()}
        self._has_unseen_partition = False
        self._stopped = set()
        self.events = []

    def run(self):
        """Returns the names of the programs that have stopped with an exception. Raises `Wrong`."""
        self._kafka.create_topic(INPUT, partitions=len(self._numbers))
        for name in OUTPUTS:
            self._kafka.create_topic(name)
        # These records exist before any group does.
        self.write()
        self.abort()
        faults = [self.kill, self.service_outage, self.broker_outage, self.reject_writes, self.abort]
        faults += self._rng.choice([[], [], [self.grow], [self.retention], [self.grow, self.retention]])
        try:
            # Otherwise a slow machine could finish the faults before the programs have started.
            self.catch_up()
            for _ in range(EVENT_COUNT):
                self._start_programs()
                event = self._rng.choice([self.write, self.catch_up, self.catch_up, self.kill, *faults])
                self.events.append(event.__name__)
                event()
                time.sleep(self._rng.uniform(0, 0.4))
            self.catch_up()
            self._check_exits()
            return self._stopped
        finally:
            for program in self._programs.values():
                program.kill()

    def _start_programs(self):
        for program in self._programs.values():
            program.start()

    # Events

    def write(self, *, is_aborted=False):
        count = self._rng.choice([1, 5, 40])
        customers = {self._next_number + index: f"customer-{self._rng.randrange(8)}" for index in range(count)}
        self._next_number += count
        transactional_id = "shop" if is_aborted or self._rng.random() < 0.3 else None
        with Producer(self._kafka.bootstrap, transactional_id=transactional_id, partitioner=self._partitioner) as producer:
            if transactional_id:
                producer.begin_transaction()
            futures = {number: producer.send(INPUT, str(number), key=customer) for number, customer in customers.items()}
            written = {number: future.result() for number, future in futures.items()}
            if is_aborted:
                producer.abort_transaction()
                return
            if transactional_id:
                producer.commit_transaction()
        self._orders.customer_by_number |= customers
        for number, metadata in written.items():
            self._numbers[metadata.partition][metadata.offset] = number

    def abort(self):
        self.write(is_aborted=True)

    def kill(self):
        """Right after a write, so that the programs have uncommitted work."""
        self.write()
        time.sleep(self._rng.uniform(0, 0.15))
        self._kill(self._rng.sample(sorted(self._programs), self._rng.randint(1, 3)))

    def _kill(self, names):
        for name in names:
            self._programs[name].kill()
        self._kafka.advance(seconds=SESSION_S)

    def _kill_all(self):
        self._kill(self._programs)
        self._has_unseen_partition = False

    def service_outage(self):
        outage = self._folder / OUTAGE_FILE
        outage.touch()
        self.write()
        time.sleep(self._rng.uniform(0.1, 1))
        outage.unlink()

    def broker_outage(self):
        self.write()
        (node,) = self._kafka.nodes.values()
        node.stop()
        self._start_programs()
        time.sleep(self._rng.uniform(0, 0.5))
        node.start()

    def reject_writes(self):
        self._admin.alter_topic_settings(OUTPUTS, {"max.message.bytes": 1}).all()
        self._start_programs()
        self.write()
        time.sleep(self._rng.uniform(0.1, 0.6))
        self._admin.alter_topic_settings(OUTPUTS, {"max.message.bytes": None}).all()

    def grow(self):
        self._numbers.append({})
        self._has_unseen_partition = True
        self._admin.add_partitions({INPUT: len(self._numbers)}).all()
        self.write()

    def retention(self):
        """Deletes some records while the programs are down, so that they have not read them."""
        self._kill_all()
        self.write()
        for index, numbers in enumerate(self._numbers):
            if numbers:
                start = self._rng.choice(sorted(numbers)[-10:])
                self._admin.delete_records({TopicPartition(INPUT, index): start}).all()
                self._orders.deleted |= {number for offset, number in numbers.items() if offset < start}

    # Results

    def catch_up(self):
        """Wait without faults until each result is right, or its program keeps raising."""
        if self._has_unseen_partition:
            # A running client learns of a partition only after five minutes.
            self._kill_all()
        first_attempts = {name: program.is_running + len(program.exit_codes) for name, program in self._programs.items()}
        deadline = Deadline()
        while missing := {name: sorted(numbers) for name, numbers in self._missing().items() if numbers and name not in self._stopped}:
            if not deadline.is_ahead:
                raise expected.Wrong(f"orders are missing without an exception: {missing}")
            for name in missing:
                program = self._programs[name]
                if program.is_running or program.failures_since(first_attempts[name]) < FINAL_FAILURES:
                    program.start()
                elif name == "streams" and {"grow", "retention"} & set(self.events):
                    self._stopped.add(name)
                else:
                    raise expected.Wrong(f"{name} keeps failing without a fault")
            # Backoffs, record locks and the sessions of crashed members end sooner, while live members keep up their heartbeats.
            self._kafka.advance(seconds=2)
            time.sleep(0.25)

    def _check_exits(self):
        for name, program in self._programs.items():
            program.kill()
            if name != "producer" and 0 in program.exit_codes:
                raise expected.Wrong(f"{name} has exited with 0")
        written = [record.value.decode() for record in self._kafka.topic("written").records()]
        expected.check_script(self._programs["producer"].exit_codes, written)

    def _missing(self):
        lists = [(record.key, [int(number) for number in record.value.split()]) for record in self._kafka.topic("listed").records()]
        # A job in a DLQ is not lost, and `odradek status` reports it.
        handled = self._numbers_in("handled") + self._numbers_in("worker.dlq")
        queued = self._delivered("queue") + self._numbers_in(share_dlq_name("queue", INPUT))
        checks = {
            "loop": (expected.missing_at_least_once, self._delivered("loop")),
            "worker": (expected.missing_at_least_once, handled),
            "queue": (expected.missing_at_least_once, queued),
            "copy": (expected.missing_exactly_once, self._numbers_in("copied")),
            "streams": (expected.missing_from_lists, lists),
        }
        missing = {}
        for name, (check, result) in checks.items():
            try:
                missing[name] = check(self._orders, result)
            except expected.Wrong as error:
                raise expected.Wrong(f"{name}: {error}") from None
        return missing

    def _delivered(self, name):
        path = self._folder / f"{name}.delivered"
        return [int(line) for line in path.read_text().split()] if path.exists() else []

    def _numbers_in(self, topic):
        if topic not in self._admin.describe_topics(None).topics:
            return []
        return [int(record.value) for record in self._kafka.topic(topic).records()]


def compare(seed, folder):
    """Returns the events, and the programs that have stopped with an exception. Raises `Wrong`."""
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka, Admin(kafka.bootstrap) as admin:
        run = Run(seed, kafka, admin, folder)
        try:
            return run.events, run.run()
        except expected.Wrong as error:
            error.add_note(f"seed {seed}, events: {' '.join(run.events)}; the programs' logs are in {folder}")
            raise
