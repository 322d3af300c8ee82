"""The ledger reports a missing acknowledged record unless exactly one of its stated reasons applies."""

from __future__ import annotations

import pytest

from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.record_ledger import RecordLedger, TopicRules, Write

NOW_MS = 1_000


def ledger_of(configs=None, *, allows_unclean=False):
    """Offsets 0 and 1 have key `a` and leader epoch 0. Offset 2 has key `b` and epoch 1. They were sent 100 ms apart."""
    rules = TopicRules(allows_unclean=allows_unclean)
    rules.add(configs or {})
    ledger = RecordLedger("orders", 0, rules)
    for offset, key in enumerate((b"a", b"a", b"b")):
        write = Write(key, b"%d" % offset, sent_ms=100 * offset, leader_epoch=offset // 2)
        ledger.send(write)
        ledger.acknowledge(write, offset)
    return ledger


def excused_offsets(ledger):
    complete = {write.offset: (write.key, write.value) for write in ledger.acknowledged}
    ledger.check("node", complete, NOW_MS)
    excused = []
    for missing in complete:
        try:
            ledger.check("node", {offset: record for offset, record in complete.items() if offset != missing}, NOW_MS)
        except BrokenPromise:
            continue
        excused.append(missing)
    return excused


@pytest.mark.parametrize(
    ("configs", "excused"),
    [({"retention.ms": "-1"}, []), ({"retention.ms": "900"}, [0, 1]), ({"cleanup.policy": "compact"}, [0])],
)
def test_topic_configs_excuse_only_what_they_delete(configs, excused):
    assert excused_offsets(ledger_of(configs)) == excused


def test_delete_records_excuses_lower_offsets_that_were_written_before_it():
    early, late = ledger_of(), ledger_of()
    early.request_deletion(3, now_ms=50)
    late.request_deletion(2, now_ms=NOW_MS)

    assert (excused_offsets(early), excused_offsets(late)) == ([0], [0, 1])


@pytest.mark.parametrize(("allows_unclean", "excused"), [(True, [0, 1]), (False, [])])
def test_unclean_election_excuses_earlier_epochs_only_where_it_is_allowed(allows_unclean, excused):
    ledger = ledger_of(allows_unclean=allows_unclean)
    ledger.note_unclean_election(1)

    assert excused_offsets(ledger) == excused


def test_record_that_nobody_sent_is_reported():
    with pytest.raises(BrokenPromise, match="nothing foreign"):
        ledger_of().check("node", {7: (b"a", b"other")}, NOW_MS, from_offset=7)
