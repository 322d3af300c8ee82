"""Only a registry's report about a schema makes a record invalid. The tools that keep undecodable bytes raise any other failure."""

from contextlib import nullcontext

import pyarrow as pa
import pytest

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.client import ConsumerRecord
from odradek.console.records.values import Decoder
from odradek.iceberg.registered_values import _decoded
from odradek.rest.consume.formats import EventFormat
from odradek.serde import AvroSerde, RegistryClient
from odradek.serde.reader import RecordReader
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import HttpRegistry
from odradek.sql.serving.reads.printing import _Guesser
from tests.serde.scripted_registry import ScriptedRegistry

DATA = b"\0\0\0\0\1\2"
RECORD = ConsumerRecord("orders", 0, 0, 0, None, DATA, ())
SETTINGS = {"max.retries": 0}
FAULTS = [
    None,
    (401, {"error_code": 401, "message": "Unauthorized"}),
    (403, {"error_code": 40301, "message": "Forbidden"}),
    (404, {"error_code": 404, "message": "HTTP 404 Not Found"}),
    (400, b"The plain HTTP request was sent to HTTPS port"),
    (500, {"error_code": 50001, "message": "Error in the backend data store"}),
    (200, []),
]


def iceberg_table(client, url):
    reader = RecordReader(client, lambda codec: codec.decoder(), is_key=False)
    list(_decoded(reader, "orders", pa.table({"value": [DATA], "headers": [None]}), "value"))


def rest_events(client, url):
    EventFormat(client).render(RECORD)


def console_search(client, url):
    Decoder(client, "auto", is_filtered=True).decode(RECORD)


def sql_print(client, url):
    registry = HttpRegistry(url, SETTINGS)
    try:
        _Guesser(Formats(registry), "orders", False).text(RECORD)
    finally:
        registry.close()


@pytest.fixture(scope="module")
def registry():
    with ScriptedRegistry() as started:
        yield started


@pytest.mark.parametrize("tool", [iceberg_table, rest_events, console_search, sql_print])
@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: str(fault and fault[0]))
def test_only_an_unknown_schema_leaves_the_bytes(registry, tool, fault):
    registry.faults[:] = [fault] * 10 if fault else []
    with RegistryClient(registry.url, SETTINGS) as client, pytest.raises(DependencyUnavailable) if fault else nullcontext():
        tool(client, registry.url)


def test_failed_token_function_is_not_a_fault_of_the_record(registry):
    def token():
        raise ValueError("the identity provider is down")

    with RegistryClient(registry.url, token=token) as client, pytest.raises(DependencyUnavailable, match="provider is down"):
        AvroSerde(client).deserialize("orders", DATA, is_key=False, headers=())
