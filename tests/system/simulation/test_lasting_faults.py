"""A cluster keeps working while one node stays damaged. For more seeds, run `make simulate SCENARIO=lasting-faults`."""

import gc

import pytest

from tests.simulator.lasting.faults import FAULTS, slow_disk
from tests.simulator.lasting.simulation import simulate_lasting_fault


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(len(FAULTS)), ids=[fault.name for fault in FAULTS])
def test_writes_continue_and_a_revocation_holds(seed):
    outcome = simulate_lasting_fault(seed)
    gc.collect()

    assert outcome.failure is None, outcome.scenario()


def test_disk_that_takes_seconds_for_each_write_hands_its_replicas_over():
    (fault,) = (fault for fault in FAULTS if fault.inject is slow_disk)
    outcome = simulate_lasting_fault(2002, fault)

    assert outcome.failure is None, outcome.scenario()
