import pytest

from tests.sql.standard.comparison import postgres
from tests.support.database_server import missing_reason


@pytest.fixture(scope="module")
def oracle():
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    with postgres() as connection:
        yield connection
