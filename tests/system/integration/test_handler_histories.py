"""Two histories of `make handlers`: one with clean stops, and one with kills."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.sampling import random_seed
from tests.support.odradek_node import OdradekNode
from tests.system.integration.handler_histories import RECORDS_PER_STEP, STEP_COUNT, run_history, started_node


def test_workers_lose_nothing_and_keep_the_order_when_they_are_stopped_and_killed():
    seed = random_seed()
    with started_node(OdradekNode) as node, ThreadPoolExecutor(2) as pool:
        counts = list(pool.map(partial(run_history, node.bootstrap), [seed, seed + 1]))
    assert [found["records"] for found in counts] == [RECORDS_PER_STEP * STEP_COUNT] * 2
