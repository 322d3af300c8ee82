"""A format that has only doubles for a schemaless fraction rejects one that it would round."""

from decimal import Decimal

import pytest

from odradek.base import long_numbers
from odradek.connect.connectors.s3.formats import format_named
from odradek.connect.converters.choice import converter_for
from odradek.connect.converters.json_text import json_bytes, parsed_json, reject_long_decimals, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import FLOAT64, struct_of
from odradek.connect.transforms.casting import cast_value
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


@pytest.mark.parametrize("number", ["1e400", "-1E+400", "1e-400"])
@pytest.mark.parametrize("document", ["%s", '{"n":%s}', "[%s]"])
def test_number_beyond_the_range_of_a_double_keeps_its_digits(number, document):
    converter, data = converter_for("value", {}, {}), (document % number).encode()

    value, schema = converter.read("t", data, [])

    assert converter.write("t", value, schema, []) == data
    assert json_bytes(with_quoted_floats(value)) == data
    with pytest.raises(DataError, match="would be rounded to a double"):
        reject_long_decimals(value)


def test_cast_of_a_number_beyond_the_range_of_a_double():
    number = parsed_json(b"1e400", keeps_digits=True)

    assert cast_value(number, None, "string") == "1e400"
    for kind in ("float64", "int64"):
        with pytest.raises(DataError, match="out of range"):
            cast_value(number, None, kind)


@pytest.mark.parametrize("data", [b"[1e999999999]", b"[1e-99999999999999999999]"])
def test_huge_exponent_is_rejected(data):
    with pytest.raises(DataError, match="exponent beyond"):
        parsed_json(data, keeps_digits=True)


def test_subject_with_a_double_takes_a_decimal_only_if_it_is_a_printed_double(registry_url):
    converter = values(converter="io.confluent.connect.avro.AvroConverter", converter_schema_registry_url=registry_url)
    converter.write("printed", {"n": 19.99}, None, [])

    data = converter.write("printed", {"n": Decimal("0.10000000000000001")}, None, [])

    assert converter.read("printed", data, [])[0] == {"n": 0.1}
    with pytest.raises(DataError, match="Cast to float64"):
        converter.write("printed", {"n": Decimal("0.10000000000000000001")}, None, [])
