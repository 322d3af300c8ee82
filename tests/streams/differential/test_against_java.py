"""Generated topologies produce the same descriptions, results and internal records as in Kafka Streams.

`python -m tests.streams.differential` runs more cases, and shrinks one that differs.
"""

import random

import pytest

from tests.sampling import random_seed
from tests.streams.differential.cases import FOCUSES, generate
from tests.streams.differential.comparison import difference, report
from tests.streams.differential.java_driver import JavaDriver, missing_reason

COMPOSITIONS = 60
# CI draws its sample from the seeds below this one.
SEEDS_MAX = 1000


@pytest.fixture
def java():
    if reason := missing_reason():
        pytest.skip(reason)
    with JavaDriver() as driver:
        yield driver


def test_each_operator_and_a_sample_of_compositions(java):
    start = random.Random(random_seed()).randrange(len(FOCUSES), SEEDS_MAX - COMPOSITIONS)
    print(f"python -m tests.streams.differential --seeds {start}:{start + COMPOSITIONS}")
    failures, completed = [], 0
    seeds = [*range(len(FOCUSES)), *range(start, start + COMPOSITIONS)]
    for case in map(generate, seeds):
        result = java.run(case)
        completed += "error" not in result
        if found := difference(case, result):
            failures.append(report(case | {"records": []}, found))
    assert not failures, "\n".join(failures[:5])
    assert completed > 0.8 * len(seeds), "Java failed on too many cases for the comparison to mean much"

    # The comparison notices a different result.
    case = generate(FOCUSES.index("stream_join:inner"))
    result = java.run(case)
    next(record for produced in result["outputs"] for records in produced.values() for record in records)[2] += 1
    assert "differs after record" in difference(case, result)
