"""Transactions of 100 records of 100 bytes: by the frame in both versions of the protocol, by librdkafka, and by Apache Kafka's own tool.

Afterwards the partitions must hold what was committed: the records, and one marker for each transaction.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Final

from benchmarks import topics
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.memory import memory_at_hand
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session, settle
from benchmarks.latency_histogram import merged
from benchmarks.load.group_frames import OF_TRANSACTION, await_coordinator
from benchmarks.load.transactions import RECORDS, VALUE_BYTES, TransactionOutcome, TransactionPlan, run_transactions
from benchmarks.report.comparison import less, more
from benchmarks.rows.clients import CLIENT_SECONDS_MAX, TOOL_JAVA_OPTIONS, librdkafka_outcome, tool_figures
from benchmarks.rows.paced import PART_S, PART_WARM_S, parts_in_turns
from benchmarks.rows.row import GIGABYTE, KAFKA_TOOL, LIBRDKAFKA, OWN_LOAD, Row
from tests.support import reference_kafka

PARTITIONS: Final = 4
MEASURED_S: Final = 6.0
# By the number of producers. Two thousand commits: the slowest hundredth has to be more than a handful.
PACED_S: Final = {1: 100.0, 10: 20.0}
# More than the faster broker writes as fast as it goes.
MEMORY_BYTES: Final = 2 * GIGABYTE
# Transactions a second of all producers, by their number: less than the slower of two brokers does as fast as it goes.
PACED_RATE: Final = {1: 20.0, 10: 100.0}
# A just-in-time compiler knows nothing of transactions yet when it is warm for records.
WARMED_S: Final = 10.0
WARMING_PRODUCERS: Final = 10
MARKERS_SECONDS_MAX: Final = 10.0
LIBRDKAFKA_TRANSACTIONS: Final = 1_000
TOOL_RECORDS: Final = 600_000
TOOL_TRANSACTION_MS: Final = 10


def _transactions(sessions: Sequence[Session], producers: int, transaction_version: int) -> list[Mapping[str, float]]:
    """The figures of each. Commits are so few that some tens decide about their p99: the brokers take turns, and meet the same host."""
    for session in sessions:
        _warmed(session, session.broker())
    brokers = [broker for session in sessions for broker in session.brokers]
    unpaced = []
    for session in sessions:
        settle(brokers)
        unpaced.append(_unpaced(session, producers, transaction_version))
    # The faster broker has more to delete and to write behind.
    settle(brokers)
    # A broker that refuses fewer requests gets more of them: what a commit takes is compared at a pace that both keep.
    with ExitStack() as topics_in_use:
        loads = [topics_in_use.enter_context(_paced_load(session, producers, transaction_version)) for session in sessions]
        paced = parts_in_turns(sessions[0].effort, loads, PACED_S[producers])
    return list(map(_figures, unpaced, paced))


def unpaced_figures(session: Session, *, transaction_version: int) -> Mapping[str, float]:
    """The figures of one producer that commits as fast as it can."""
    await_coordinator(session.broker(), session.fresh_name("transactional"), OF_TRANSACTION)
    outcome = _unpaced(session, 1, transaction_version)
    return _figures(outcome, [outcome])


def _figures(outcome: TransactionOutcome, paced: Sequence[TransactionOutcome]) -> Mapping[str, float]:
    commits = merged([part.commits for part in paced])
    figures = {
        "transactions": outcome.committed / outcome.elapsed_s,
        "commit p99": commits.percentile_ns(99) / 1e6,
        "commit p50": commits.percentile_ns(50) / 1e6,
        "asked again": outcome.retried / outcome.committed,
        "load CPU": outcome.own_cpu_s / outcome.elapsed_s,
    }
    if outcome.broker_cpu_s is not None:
        figures["CPU per transaction"] = outcome.broker_cpu_s / outcome.committed * 1e6
    return figures


def _warmed(session: Session, broker: Broker) -> None:
    def prepare() -> None:
        await_coordinator(broker, session.fresh_name("transactional"), OF_TRANSACTION)
        for transaction_version in (1, 2):
            _committed(session, broker, WARMING_PRODUCERS, transaction_version, session.effort.seconds(WARMED_S) / 2)

    session.prepared("transactions", prepare)


def _committed(session: Session, broker: Broker, producers: int, transaction_version: int, measured_s: float) -> TransactionOutcome:
    """The outcome of producers that go as fast as they can."""
    plan = _plan(session, producers, transaction_version, measured_s)
    with _counted_topic(session, broker, plan.topic) as run:
        return run(plan)


def _unpaced(session: Session, producers: int, transaction_version: int) -> TransactionOutcome:
    measured_s = session.effort.seconds(MEASURED_S)
    with memory_at_hand(MEMORY_BYTES):
        return _committed(session, session.broker(), producers, transaction_version, measured_s)


@contextmanager
def _paced_load(session: Session, producers: int, transaction_version: int) -> Iterator[Callable[[int], TransactionOutcome]]:
    """What runs the part with a number, which has pauses of its own."""
    plan = replace(_plan(session, producers, transaction_version, PART_S), rate=PACED_RATE[producers], warm_s=PART_WARM_S)
    with _counted_topic(session, session.broker(), plan.topic) as run:
        yield lambda number: run(replace(plan, seed=number))


def _plan(session: Session, producers: int, transaction_version: int, measured_s: float) -> TransactionPlan:
    return TransactionPlan(
        topic=session.fresh_name("transactional"),
        partition_count=PARTITIONS,
        producer_count=producers,
        transaction_version=transaction_version,
        measured_s=measured_s,
    )


@contextmanager
def _counted_topic(session: Session, broker: Broker, topic: str) -> Iterator[Callable[[TransactionPlan], TransactionOutcome]]:
    """Make the topic, give what runs loads on it, and remove it.

    Raises:
        NotMeasurable: a response was not as expected, or the log does not hold what was committed.
    """
    outcomes: list[TransactionOutcome] = []

    def run(plan: TransactionPlan) -> TransactionOutcome:
        outcomes.append(run_transactions(broker, plan, processor=session.effort.load_processor))
        return outcomes[-1]

    with topics.temporary_topic(broker, topic, PARTITIONS):
        yield run
        _check_marked(broker, topic, sum(outcome.committed_total for outcome in outcomes) * (RECORDS + 1))


def _check_marked(broker: Broker, topic: str, expected: int) -> None:
    """The last markers are written after the responses to their producers.

    Raises:
        NotMeasurable: they do not, or the partitions hold something else.
    """
    until = time.monotonic() + MARKERS_SECONDS_MAX
    while sum(topics.end_offsets(broker, topic, PARTITIONS)) < expected and time.monotonic() < until:
        time.sleep(topics.ASK_INTERVAL_S)
    topics.check_record_count(broker, topic, PARTITIONS, expected)


def _librdkafka(session: Session) -> Mapping[str, float]:
    broker = session.broker()
    _warmed(session, broker)
    topic = session.fresh_name("transactional")
    count = session.effort.amount(LIBRDKAFKA_TRANSACTIONS)
    topics.create_topic(broker, topic, PARTITIONS)
    outcome = librdkafka_outcome(broker, "commit", broker.address, topic, PARTITIONS, count)
    _check_marked(broker, topic, count * (RECORDS + 1))
    topics.delete_topics(broker, [topic])
    return {
        "transactions": count / outcome["elapsed_s"],
        "commit p99": outcome["commit_p99_s"] * 1000,
        "commit p50": outcome["commit_p50_s"] * 1000,
        "CPU per transaction": outcome["broker_cpu_s"] / count * 1e6,
        "load CPU": outcome["own_cpu_s"] / outcome["elapsed_s"],
    }


def _tool(session: Session) -> Mapping[str, float]:
    if (reason := reference_kafka.missing_reason()) is not None:
        raise NotMeasurable(reason)
    broker = session.broker()
    _warmed(session, broker)
    topic = session.fresh_name("transactional")
    count = session.effort.amount(TOOL_RECORDS)
    topics.create_topic(broker, topic, PARTITIONS)
    arguments = ["--bootstrap-server", broker.address, "--topic", topic, "--num-records", str(count), "--record-size", str(VALUE_BYTES)]
    arguments += ["--throughput", "-1", "--transactional-id", topic, "--transaction-duration-ms", str(TOOL_TRANSACTION_MS)]
    before_s = broker.cpu_s()
    done = reference_kafka.run_tool(
        "org.apache.kafka.tools.ProducerPerformance", arguments, seconds_max=CLIENT_SECONDS_MAX, java_options=TOOL_JAVA_OPTIONS
    )
    cpu_s = broker.cpu_s() - before_s
    figures = tool_figures(done.text, count)
    if sum(topics.end_offsets(broker, topic, PARTITIONS)) <= count:
        raise NotMeasurable("the partitions hold no markers, or not all records")
    topics.delete_topics(broker, [topic])
    return figures | {"CPU per million": cpu_s / count * 1e6}


def _row(producers: int, transaction_version: int, spoken_by: str) -> Row:
    who = "one producer" if producers == 1 else f"{producers} producers"
    return Row(
        name=f"transactions-v{transaction_version}-{producers}",
        title=f"Transactions of {RECORDS} records, {who}, transaction version {transaction_version}",
        load=f"{OWN_LOAD}: as {spoken_by}, one request of each producer under way, {PARTITIONS} partitions; "
        f"commits are timed at {PACED_RATE[producers]:.0f} transactions/s, which come as chance has it",
        metrics=(
            more("transactions", "/s"),
            less("commit p99", "ms"),
            less("commit p50", "ms"),
            less("CPU per transaction", "µs"),
        ),
        measure=lambda session: _transactions([session], producers, transaction_version)[0],
        measure_together=lambda sessions: _transactions(sessions, producers, transaction_version),
    )


ROWS: Final = (
    _row(1, 1, "librdkafka"),
    _row(10, 1, "librdkafka"),
    _row(1, 2, "Java's client"),
    _row(10, 2, "Java's client"),
    Row(
        name="librdkafka-transactions",
        title=f"librdkafka commits transactions of {RECORDS} records",
        load=f"{LIBRDKAFKA}: one producer, {PARTITIONS} partitions in turns",
        metrics=(
            more("transactions", "/s"),
            less("commit p99", "ms"),
            less("commit p50", "ms"),
            less("CPU per transaction", "µs"),
        ),
        measure=_librdkafka,
        warms_up=True,
    ),
    Row(
        name="kafka-producer-perf-transactions",
        title=f"kafka-producer-perf-test in transactions of {TOOL_TRANSACTION_MS} ms",
        load=f"{KAFKA_TOOL}: {PARTITIONS} partitions, as fast as it goes",
        metrics=(more("records", "k/s"), less("CPU per million", "s"), less("p99", "ms")),
        measure=_tool,
    ),
)
