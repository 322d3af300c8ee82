"""The search tolerates one hang of librdkafka, and no other. The lines are from librdkafka 2.16.0."""

import pytest

from tests.system.integration.fleets.librdkafka_log import LibrdkafkaLog

TERMINATING = 'Terminating group "g" in state up with 0 partition(s)'
RECONCILING = 'Reconciliation starts with new target assignment "t(Lt87h9ziSseYYqN/3dY6qQ)[3]". Next assignment cleared'


def waiting(sessions_count=0, leave=""):
    pending = f"1 toppar(s), 0 commit(s), {sessions_count} share session leave(s) remaining{leave}"
    return f'Group "g": waiting for {pending} (state up, join-state steady) before terminating'


def create(log, member, number):
    log.add(f"creating the client of {member}")
    log.add(f"%7|1799094055.987|INIT|g#consumer-{number}| [thrd:app]: librdkafka v2.16.0 (0x21000ff) g#consumer-{number} initialized")


def log_of(texts):
    """Two members of one group, of which the first logs `texts`."""
    log = LibrdkafkaLog()
    create(log, "first", 1)
    create(log, "second", 2)
    for text in texts:
        log.add(f"%7|1799094100.923|CGRPTERM|g#consumer-1| [thrd:main]: {text}")
    return log


def test_assignment_during_close_is_recognized_for_its_client_only():
    log = log_of([TERMINATING, RECONCILING, waiting(leave=", wait-leave,"), waiting()])
    assert log.was_assigned_while_closing("first")
    assert not log.was_assigned_while_closing("second")

    create(log, "first", 3)
    assert not log.was_assigned_while_closing("first")


@pytest.mark.parametrize(
    "texts",
    [
        pytest.param([RECONCILING, TERMINATING, waiting()], id="assigned before closing"),
        pytest.param([TERMINATING, RECONCILING, waiting(leave=", wait-leave,")], id="no response from the coordinator"),
        pytest.param([TERMINATING, RECONCILING, waiting(sessions_count=1)], id="no response from a leader"),
    ],
)
def test_other_hang_is_described_and_not_tolerated(texts):
    log = log_of(texts)
    assert not log.was_assigned_while_closing("first")
    assert "g#consumer-1 is closing" in log.describe("first")
    assert texts[-1] in log.describe("first")
    assert "g#consumer-2 has not started to close" in log.describe("second")
