"""Offsets that groups commit: a thousand groups once a second each, and as fast as the coordinator takes them.

Nobody has joined these groups: each is a consumer that assigns itself its partition and commits how far it has come, as do connectors
and stream processors that keep their own assignment. Afterwards every group is asked what it has committed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from benchmarks import topics
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.session import Session
from benchmarks.load.generator import LoadOutcome, LoadPlan
from benchmarks.load.group_frames import (
    OF_GROUP,
    await_coordinator,
    check_committed,
    commit_error_positions,
    commit_frames,
    commit_until_coordinated,
)
from benchmarks.report.comparison import less, more
from benchmarks.rows.paced import PACED_IN_FLIGHT, PART_S, PART_WARM_S, paced_figures, paced_parts
from benchmarks.rows.produce import request_figures
from benchmarks.rows.row import OWN_LOAD, Row

GROUPS: Final = 1000
CONNECTIONS: Final = 10
COMMITS_PER_S: Final = 1000.0
MEASURED_S: Final = 4.0
WARM_S: Final = 1.0
IN_FLIGHT: Final = 5
# A just-in-time compiler knows nothing of commits yet when it is warm for records.
WARMED_S: Final = 10.0


def _groups_of(session: Session, broker: Broker) -> tuple[str, list[str]]:
    """A topic, and groups that have committed to it already and whose coordinators are warm; the same for every run."""
    topic = session.lasting_topic("committed")
    groups = [f"{topic}-group-{index}" for index in range(GROUPS)]

    def prepare() -> None:
        topics.create_topic(broker, topic, 1)
        await_coordinator(broker, groups[0], OF_GROUP)
        commit_until_coordinated(broker, groups, topic, 0)
        _committing(session, broker, topic, groups, session.effort.seconds(WARMED_S))

    session.prepared(topic, prepare)
    return topic, groups


def _committing(session: Session, broker: Broker, topic: str, groups: list[str], measured_s: float, rate: float = 0) -> LoadOutcome:
    """Commit an offset that was not there before, for every group in turn, and ask for it afterwards.

    Raises:
        NotMeasurable: a commit was refused, or has not been kept.
    """
    offset = int(session.fresh_name("").rpartition("-")[2]) + 1
    plan = LoadPlan(
        frames=commit_frames(groups, topic, offset),
        connections=CONNECTIONS,
        in_flight=PACED_IN_FLIGHT if rate > 0 else IN_FLIGHT,
        measured_s=measured_s,
        warm_s=PART_WARM_S if rate > 0 else WARM_S,
        rate=rate,
        checked_positions=commit_error_positions(topic),
        has_own_frames=True,
    )
    outcome = session.run_load(broker, plan)
    if outcome.responses_total >= GROUPS:
        check_committed(broker, groups, topic, offset)
    return outcome


def _paced(session: Session) -> Mapping[str, float]:
    broker = session.broker()
    topic, groups = _groups_of(session, broker)
    return paced_figures(paced_parts(session.effort, lambda _: _committing(session, broker, topic, groups, PART_S, COMMITS_PER_S)))


def _flat_out(session: Session) -> Mapping[str, float]:
    broker = session.broker()
    topic, groups = _groups_of(session, broker)
    return request_figures(_committing(session, broker, topic, groups, session.effort.seconds(MEASURED_S)))


ROWS: Final = (
    Row(
        name="commits-paced",
        title="1,000 groups commit once a second",
        load=f"{OWN_LOAD}: {CONNECTIONS} connections, one partition per commit, the clock starts when a commit is due",
        metrics=(less("CPU per request", "µs"), less("p99", "ms"), less("p50", "ms"), less("p999", "ms")),
        measure=_paced,
    ),
    Row(
        name="commits",
        title="1,000 groups commit as fast as they can",
        load=f"{OWN_LOAD}: {CONNECTIONS} connections × {IN_FLIGHT} in flight, one partition per commit",
        metrics=(more("requests", "k/s"), less("CPU per request", "µs"), less("p99", "ms")),
        measure=_flat_out,
    ),
)
