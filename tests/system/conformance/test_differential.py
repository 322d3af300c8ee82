"""The same conversations with Apache Kafka and with Odradek, frame by frame.

`differential/transcripts/` holds the responses of Apache Kafka, one file a script in the notation of differential/outcome.py, and for
the scripts of `differential/coordinator_logs` every batch and record that it wrote. `--record-reference` refreshes them. So the comparison
needs no Java, and where Java is, Kafka is held to its own record. Where Odradek writes something else on purpose, FINDINGS.md says why, and
a second record what: `<script>.odradek.txt`.
"""

from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Final

import pytest

from tests.support.node_in_process import NodeInProcess
from tests.support.ticking_clock import TickingClock
from tests.system.conformance.differential import (
    scripts_apart,
    scripts_classic_groups,
    scripts_classic_refusals,
    scripts_consumer_groups,
    scripts_expressions,
    scripts_frames,
    scripts_group_tools,
    scripts_null_names,
    scripts_offsets,
    scripts_others,
    scripts_produce,
    scripts_promises,
    scripts_reading,
    scripts_settings,
    scripts_share_fetch,
    scripts_topics,
    scripts_transaction_refusals,
    scripts_transactions,
)
from tests.system.conformance.differential.coordinator_logs import (
    scripts_classic,
    scripts_consumer,
    scripts_expiry,
    scripts_migration,
    scripts_streams,
)
from tests.system.conformance.differential.coordinator_logs import scripts_offsets as scripts_offset_logs
from tests.system.conformance.differential.coordinator_logs import scripts_transactions as scripts_transaction_logs
from tests.system.conformance.differential.scripts import CONVERSATIONS
from tests.system.conformance.nodes import COORDINATING_CLOSELY, COORDINATOR_LOGS, EXPIRING_COORDINATOR_LOGS, ODRADEK, SHARING, settings_of

_TRANSCRIPTS: Final = Path(__file__).with_name("differential") / "transcripts"

# Importing a collection registers its scripts.
COLLECTIONS: Final = (
    scripts_classic_groups,
    scripts_classic_refusals,
    scripts_null_names,
    scripts_offsets,
    scripts_group_tools,
    scripts_consumer_groups,
    scripts_transactions,
    scripts_transaction_refusals,
    scripts_frames,
    scripts_topics,
    scripts_produce,
    scripts_promises,
    scripts_reading,
    scripts_settings,
    scripts_others,
    scripts_expressions,
    scripts_apart,
    scripts_share_fetch,
    scripts_classic,
    scripts_offset_logs,
    scripts_transaction_logs,
    scripts_consumer,
    scripts_migration,
    scripts_expiry,
    scripts_streams,
)
OTHERWISE_ON_PURPOSE: Final = frozenset(file.name.partition(".")[0] for file in _TRANSCRIPTS.glob("*.odradek.txt"))
# Their scripts set sessions, locks and transactions to about a second, which a stall of the machine must not use up.
WITH_SHORT_TIMERS: Final = (COORDINATING_CLOSELY, COORDINATOR_LOGS, EXPIRING_COORDINATOR_LOGS, SHARING)
ONE_REPLICA: Final = {"share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1"}


@pytest.fixture(scope="module")
def ticking_node():
    """Returns the address of a node whose clock stops while this process does not run."""
    with TickingClock() as clock, ExitStack() as stack:

        @cache
        def bootstrap(flavour):
            return f"127.0.0.1:{stack.enter_context(NodeInProcess(settings_of(ODRADEK, flavour) | ONE_REPLICA, clock=clock)).port}"

        yield bootstrap


@pytest.mark.parametrize("script_name", list(CONVERSATIONS))
def test_conversation_is_the_one_that_kafka_holds(start_node, ticking_node, target, record_reference, script_name):
    conversation = CONVERSATIONS[script_name]
    flavour = conversation.flavour
    is_ticking = target == ODRADEK and flavour in WITH_SHORT_TIMERS
    transcript = conversation.transcript_with(ticking_node(flavour) if is_ticking else start_node(flavour).bootstrap)

    is_otherwise = target == ODRADEK and script_name in OTHERWISE_ON_PURPOSE
    file = _TRANSCRIPTS / f"{script_name}{'.odradek' if is_otherwise else ''}.txt"
    if record_reference and (is_otherwise or target != ODRADEK):
        file.write_text(transcript)
    assert transcript == file.read_text()


@pytest.mark.parametrize("script_name", sorted(OTHERWISE_ON_PURPOSE))
def test_what_is_otherwise_on_purpose_still_is(script_name: str) -> None:
    kafka, odradek = (_TRANSCRIPTS / f"{script_name}{whose}.txt" for whose in ("", ".odradek"))
    assert kafka.read_text() != odradek.read_text(), "the difference is gone: delete the second transcript and its row in FINDINGS.md"


def test_each_difference_from_kafka_is_listed_with_its_reason():
    rows = [line.split("|")[1] for line in Path(__file__).with_name("FINDINGS.md").read_text().splitlines() if line.startswith("| `")]

    assert {name for row in rows for name in row.split("`")[1::2]} == OTHERWISE_ON_PURPOSE
