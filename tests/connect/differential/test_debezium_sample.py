"""A small sample of the comparison with Debezium. `make differential` runs all programs at full size."""

import shutil

import pytest

from tests.connect.differential.compare import report
from tests.connect.differential.records import capture
from tests.support.database_server import missing_reason


@pytest.mark.timeout(600)
def test_postgres_records_agree_with_debezium():
    if missing_reason("postgresql") or not (shutil.which("java") and shutil.which("mvn")):
        pytest.skip("the comparison with Debezium needs PostgreSQL, Java and Maven")
    assert report(capture("postgres", seed=1, table_count=16))
