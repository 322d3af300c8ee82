"""Values are not changed silently, unreadable records are not written, and errors do not show credentials."""

import json
import traceback
from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from uuid import UUID

import pytest

from odradek.base.errors import Misuse
from odradek.serde import AvroSerde, JsonSchemaSerde, RegistryClient, RuleFailed, SerdeError, UnfitValue
from odradek.serde.avro_json import AvroFromJson
from tests.serde.scripted_registry import ScriptedRegistry, Version

LATEST = {"use.latest.version": True}
UUID_TYPE = {"type": "string", "logicalType": "uuid"}
SECRET = "s3cret"


@pytest.fixture
def registry():
    with ScriptedRegistry() as registry:
        yield registry


def record(name, type_, **more):
    return json.dumps({"type": "record", "name": "Row", "fields": [{"name": name, "type": type_, **more}]})


def upgrade(expression):
    return {"migrationRules": [{"name": "up", "kind": "TRANSFORM", "type": "JSONATA", "mode": "UPGRADE", "expr": expression}]}


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        (record("a", UUID_TYPE), str(UUID(int=1)), {"a": "order-7"}),
        (record("a", ["null", UUID_TYPE]), UUID(int=1), {"a": ""}),
        (record("a", UUID_TYPE, default=""), UUID(int=1), {}),
        (record("a", {"type": "int", "logicalType": "time-millis"}), 86_399_999, {"a": 86_400_000}),
        (record("a", {"type": "long", "logicalType": "time-micros"}), 0, {"a": -1}),
        (record("a", {"type": "bytes", "logicalType": "decimal", "precision": 2}), b"\x63", {"a": b"\x65"}),
    ],
)
def test_a_plain_value_must_be_valid_for_its_logical_type(registry, schema, valid, invalid):
    serde = AvroSerde(registry.url, schema)
    serde.deserialize("t", serde.serialize("t", {"a": valid}))
    with pytest.raises(UnfitValue, match=r"Row\.a"):
        serde.serialize("t", invalid)


@pytest.mark.parametrize("serde", [AvroSerde, JsonSchemaSerde])
@pytest.mark.parametrize(("hint", "value"), [(UUID, "order-7"), (UUID, None), (list[str], "abc")])
def test_an_attribute_of_the_wrong_type_is_rejected(registry, serde, hint, value):
    row = make_dataclass("Row", [("a", hint)])
    with pytest.raises(UnfitValue):
        serde(registry.url, row).serialize("t", row(value))


@pytest.mark.parametrize(("hint", "value", "read"), [(int, 5.0, 5), (Decimal, 0.123456789, Decimal("0.123456789"))])
def test_a_float_in_another_number_field_of_a_json_class_is_read_back(registry, hint, value, read):
    row = make_dataclass("Row", [("a", hint)])
    serde = JsonSchemaSerde(registry.url, row)
    assert serde.deserialize("t", serde.serialize("t", row(value))) == row(read)


def test_invalid_base64_is_not_decoded_in_part():
    assert AvroFromJson("bytes").value({"base64": "YWJj\n"}) == b"abc"
    assert AvroFromJson("bytes").value({"base64": "YWJj-_-_"}) == {"base64": "YWJj-_-_"}


def test_a_rule_sees_the_value_of_a_named_branch(registry):
    schema = record("a", ["int", "long"])
    rule = {"name": "one", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "message.a == 1"}
    registry.versions.append(Version("t-value", 1, 1, {"schema": schema, "ruleSet": {"domainRules": [rule]}}))
    value = AvroFromJson(json.loads(schema)).value({"a": {"long": 1}})
    assert AvroSerde(RegistryClient(registry.url), settings=LATEST).serialize("t", value)[5:] == b"\2\2"


def test_hand_written_union_values_are_kept():
    assert AvroFromJson(["double", "long"], is_text=True).value(str(2**53 + 1)) == 2**53 + 1
    optional_map = AvroFromJson(["null", {"type": "map", "values": "string"}])
    assert optional_map.value({"map": "x"}) == optional_map.value({"map": {"map": "x"}}) == {"map": "x"}


@dataclass
class Row:
    road: str = ""


def test_an_avro_class_receives_migrated_records(registry):
    written = AvroSerde(registry.url, record("street", "string")).serialize("t", {"street": "Main"})
    registry.add("t-value", {"schema": record("road", "string"), "ruleSet": upgrade("{'road': street}")})
    serde = AvroSerde(registry.url, Row, LATEST)
    assert serde.deserialize("t", written) == Row("Main")
    assert serde.deserialize("without-subject", written) == Row("")


def test_a_json_class_receives_migrated_records(registry):
    written = JsonSchemaSerde(registry.url, {"type": "object"}).serialize("t", {"street": "Main"})
    registry.add("t-value", {"schema": '{"required": ["road"]}', "schemaType": "JSON", "ruleSet": upgrade("{'road': street}")})
    assert JsonSchemaSerde(registry.url, Row, LATEST).deserialize("t", written) == Row("Main")


def test_a_migration_between_versions_with_the_same_text_is_applied(registry):
    schema = record("price", "long")
    old = AvroSerde(registry.url, schema).serialize("t", {"price": 7})
    registry.versions.append(Version("t-value", 2, 2, {"schema": schema, "ruleSet": upgrade("{'price': price * 100}")}))
    serde = AvroSerde(registry.url, None, LATEST)
    assert serde.deserialize("t", old) == {"price": 700}
    new = serde.serialize("t", {"price": 700})
    assert serde.deserialize("t", new) == {"price": 700}

    registry.add("t-value", {"schema": record("price", "double")})
    serde = AvroSerde(registry.url, None, LATEST)
    assert [serde.deserialize("t", one) for one in (old, new)] == [{"price": 700}] * 2


def test_a_denied_lookup_does_not_skip_migrations(registry):
    written = AvroSerde(registry.url, record("street", "string")).serialize("t", {"street": "Main"})
    registry.add("t-value", {"schema": record("road", "string"), "ruleSet": upgrade("{'road': street}")})
    registry.add("t-value", {"schema": record("road", "string", default="")})
    answer = registry.answer
    registry.answer = lambda method, *rest: (403, {"error_code": 40301, "message": "denied"}) if method == "POST" else answer(method, *rest)
    with pytest.raises(SerdeError, match="denied"):
        AvroSerde(registry.url, None, LATEST).deserialize("t", written)


def test_the_result_of_a_migration_is_not_truncated(registry):
    old = AvroSerde(registry.url, record("cents", "long"))
    whole, fraction = (old.serialize("t", {"cents": cents}) for cents in (200, 150))
    registry.add("t-value", {"schema": record("euros", "long"), "ruleSet": upgrade("{'euros': cents / 100}")})
    serde = AvroSerde(registry.url, None, LATEST)
    assert serde.deserialize("t", whole) == {"euros": 2}
    with pytest.raises(SerdeError, match=r"1\.5 would become 1"):
        serde.deserialize("t", fraction)


def test_a_transform_without_a_result_does_not_make_a_tombstone(registry):
    written = JsonSchemaSerde(registry.url, {"type": "object"}).serialize("t", {"a": 1})
    registry.add("t-value", {"schema": "{}", "schemaType": "JSON", "ruleSet": upgrade("missing")})
    with pytest.raises(RuleFailed, match="returned no value"):
        JsonSchemaSerde(registry.url, None, LATEST).deserialize("t", written)


@pytest.mark.parametrize(
    "url",
    [
        f"https://key:{SECRET}/x@127.0.0.1",
        f"https://key:/{SECRET}@127.0.0.1",
        f"htp://key:{SECRET}@127.0.0.1",
        f"http://key:[{SECRET}]@127.0.0.1:x",
    ],
)
def test_an_invalid_url_is_reported_without_its_password(url):
    with pytest.raises(Misuse) as caught:
        RegistryClient(url)
    assert SECRET not in "".join(traceback.format_exception(caught.value))


def test_a_token_with_a_line_break_is_not_shown(registry):
    with pytest.raises(Misuse, match="line break") as caught:
        RegistryClient(registry.url, token=lambda: f"{SECRET}\n").latest("t-value")
    assert SECRET not in str(caught.value)
