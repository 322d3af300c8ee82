import uuid

import pytest

from odradek.sql.client import remote
from odradek.sql.serving.reads import tables
from odradek.testing import Kafka
from tests.support.sql_server import BROKER_SETTINGS, KSQLDB


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka


@pytest.fixture(autouse=True)
def _long_catch_up(monkeypatch):
    """A pull query returns an incomplete result when these limits expire, and a query can take that long to start on a loaded machine."""
    monkeypatch.setattr(tables, "_FIRST_CATCH_UP_MS", 60_000)
    monkeypatch.setattr(remote, "_CATCH_UP_MS", 60_000)


@pytest.fixture
def service():
    """The settings of a service in ksqlDB's dialect that shares neither its catalog nor its sink topics with other tests."""
    name = f"s{uuid.uuid4().hex[:8]}_"
    return KSQLDB | {"ksql.service.id": name, "ksql.output.topic.name.prefix": name}
