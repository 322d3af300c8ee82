"""Consumer groups: how long 50 members take to share 200 partitions, from nothing and when one of them leaves, in both protocols.

Most of these times are waiting that clients and coordinators agree on (`group.initial.rebalance.delay.ms`, the intervals of heartbeats);
both brokers have the same, so a ratio of one says that nothing comes on top, and the processor time says what it costs.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from benchmarks import topics
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.load.group_frames import await_group_coordinator
from benchmarks.load.own_load import own_load_outcome
from benchmarks.report.comparison import less
from benchmarks.rows.row import FRAME_DRIVER, Row

MEMBERS: Final = 50
PARTITIONS: Final = 200
GROUP_SECONDS_MAX: Final = 300


def _shared(session: Session, protocol: str) -> Mapping[str, float]:
    broker = session.broker()
    if broker.process_id is None:
        raise NotMeasurable(f"the process behind {broker.address} is not on this machine")
    topic = session.fresh_name(f"shared-{protocol}")
    topics.create_topic(broker, topic, PARTITIONS)
    await_group_coordinator(broker, topic)
    arguments = [broker.address, topic, PARTITIONS, MEMBERS, protocol, broker.process_id]
    processor = session.effort.load_processor
    outcome = own_load_outcome("benchmarks.load.groups", *arguments, seconds_max=GROUP_SECONDS_MAX, processor=processor)
    topics.delete_topics(broker, [topic])
    return {
        "from nothing": outcome["cold_s"],
        "one leaves": outcome["leave_s"],
        "CPU from nothing": outcome["cold_cpu_s"],
        "CPU of one leaving": outcome["leave_cpu_s"],
    }


def _row(protocol: str, title: str) -> Row:
    return Row(
        name=f"group-{protocol}",
        title=f"{MEMBERS} consumers share {PARTITIONS} partitions, {title}",
        load=f"{FRAME_DRIVER}: {MEMBERS} connections with the times of real clients, no records",
        metrics=(
            less("from nothing", "s"),
            less("one leaves", "s"),
            less("CPU from nothing", "s"),
            less("CPU of one leaving", "s"),
        ),
        measure=lambda session: _shared(session, protocol),
    )


ROWS: Final = (_row("classic", "classic protocol (cooperative)"), _row("consumer", "protocol of KIP-848"))
