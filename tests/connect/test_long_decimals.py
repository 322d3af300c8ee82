"""A format that has only doubles for a schemaless fraction rejects one that it would round."""

import pytest

from odradek.base import long_numbers
from odradek.connect.connectors.s3.formats import format_named
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import FLOAT64, struct_of
from odradek.testing import Kafka
from tests.connect.test_converters import values
from tests.registry.registry_server import RegistryServer

LONG = long_numbers.loads('{"n": 0.10000000000000000001}')
# C prints the double 0.1 with 17 digits.
PRINTED_DOUBLE = long_numbers.loads('{"n": 0.10000000000000001}')


@pytest.fixture(scope="module")
def registry_url():
    with Kafka() as kafka, RegistryServer(kafka.bootstrap) as registry:
        yield registry.url


@pytest.mark.parametrize("name", ["avro.AvroConverter", "protobuf.ProtobufConverter", "json.JsonSchemaConverter"])
def test_registry_converter_rejects_a_long_decimal(registry_url, name):
    converter = values(converter=f"io.confluent.connect.{name}", converter_schema_registry_url=registry_url)
    headers = []

    assert converter.read(name, converter.write(name, PRINTED_DOUBLE, None, headers), headers)[0] == {"n": 0.1}
    with pytest.raises(DataError, match="would be rounded to a double"):
        converter.write(name, LONG, None, [])


@pytest.mark.parametrize(("name", "schema"), [("ParquetFormat", None), ("AvroFormat", struct_of({"n": FLOAT64}))])
def test_binary_file_rejects_a_long_decimal(name, schema):
    prepare = format_named(name, is_compressed=False).prepare

    prepare(ConnectRecord("t", PRINTED_DOUBLE, value_schema=schema))
    with pytest.raises(DataError, match="would be rounded to a double"):
        prepare(ConnectRecord("t", LONG, value_schema=schema))
