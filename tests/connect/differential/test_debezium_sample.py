"""Small samples of the comparisons. `make differential` runs all programs at full size."""

import shutil

import pytest

from tests.connect.differential import histories, transformations
from tests.connect.differential.compare import report
from tests.connect.differential.records import capture
from tests.support.database_server import missing_reason


@pytest.mark.timeout(600)
def test_postgres_records_agree_with_debezium():
    if missing_reason("postgresql") or not (shutil.which("java") and shutil.which("mvn")):
        pytest.skip("the comparison with Debezium needs PostgreSQL, Java and Maven")
    assert report(capture("postgres", seed=1, table_count=16))


@pytest.mark.timeout(600)
def test_transformations_agree_with_kafka():
    if not (transformations.recent_java() and shutil.which("mvn")):
        pytest.skip("the comparison of transformations needs JDK 19 or later, and Maven")
    assert transformations.run(seed=1, count=1_000)


@pytest.mark.timeout(600)
def test_sinks_end_up_equal_to_their_source():
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    histories.run(1, 2, is_exact=False, has_tombstones=True, faults=("kill", "jdbc"))
