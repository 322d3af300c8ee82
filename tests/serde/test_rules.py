"""Rules that a registry keeps with a schema."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

import pytest

from odradek.serde.avro_serde import AvroSerde
from odradek.serde.json_schema_serde import JsonSchemaSerde
from odradek.serde.rules import RuleFailed
from tests.serde.scripted_registry import ScriptedRegistry

ADDRESS = json.dumps({"type": "record", "name": "Address", "fields": [{"name": "street", "type": "string"}]})
NEWEST = {"use.latest.version": True}


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


def short_enough(rule: Mapping[str, Any], value: Any) -> bool:
    return len(value["street"]) <= int(rule["params"]["max"])


def turned(rule: Mapping[str, Any], value: Any) -> Any:
    return value[::-1] if isinstance(value, bytes) else {"street": value["street"][::-1]}


def rule(name: str, type_: str, **more: object) -> dict[str, object]:
    return {"name": name, "type": type_, **more}


def test_rules_are_carried_out_and_undone_in_the_other_order(registry: ScriptedRegistry) -> None:
    domain = [
        rule("short", "CHECK", kind="CONDITION", mode="WRITE", params={"max": "3"}, doc="streets are short"),
        rule("turn", "TURN"),
        rule("off", "MISSING", disabled=True),
    ]
    registry.add("orders-value", {"schema": ADDRESS, "ruleSet": {"domainRules": domain, "encodingRules": [rule("bytes", "TURN")]}})
    serde = AvroSerde(registry.url, None, NEWEST, rules={"check": short_enough, "TURN": turned})

    written = serde.serialize("orders", {"street": "abc"})

    assert written == b"\0\0\0\0\1" + b"\x06cba"[::-1]
    assert serde.deserialize("orders", written) == {"street": "abc"}
    with pytest.raises(RuleFailed, match="the rule short of the schema rejects the record: streets are short"):
        serde.serialize("orders", {"street": "abcd"})


def test_record_is_refused_when_nothing_carries_out_a_rule(registry: ScriptedRegistry) -> None:
    """The rule may be one that encrypts."""
    registry.add("orders-value", {"schema": ADDRESS, "ruleSet": {"domainRules": [rule("secret", "ENCRYPT")]}})

    with pytest.raises(RuleFailed, match=r"pass rules=\{'ENCRYPT': function\}"):
        AvroSerde(registry.url, ADDRESS).serialize("orders", {"street": "a"})


def test_failure_is_passed_over_where_the_rule_says_so(registry: ScriptedRegistry) -> None:
    condition = rule("short", "CHECK", kind="CONDITION", params={"max": "0"}, onFailure="NONE,ERROR")
    registry.add("orders-value", {"schema": "{}", "schemaType": "JSON", "ruleSet": {"domainRules": [condition]}})
    serde = JsonSchemaSerde(registry.url, None, NEWEST, rules={"CHECK": short_enough})

    written = serde.serialize("orders", {"street": "a"})

    with pytest.raises(RuleFailed, match="its condition is not true"):
        serde.deserialize("orders", written)


def test_rules_of_servers_are_left_to_them(registry: ScriptedRegistry) -> None:
    registry.add("orders-value", {"schema": ADDRESS, "ruleSet": {"enableAt": "SERVER", "domainRules": [rule("there", "ANY")]}})
    serde = AvroSerde(registry.url, ADDRESS)

    assert serde.deserialize("orders", serde.serialize("orders", {"street": "a"})) == {"street": "a"}


@pytest.mark.parametrize(
    ("expression", "street", "is_written"),
    [
        ("size(message.street) < 3", "ab", True),
        ("size(message.street) < 3", "abc", False),
        ("message.street.startsWith('x') ; size(message.street) < 3", "abcd", True),
        ("message.street.startsWith('x') ; size(message.street) < 3", "xabc", False),
        (r"message.street != 'a;\'b'", "a", True),
        ("message.road == 'a'", "a", False),
        ("message.street ==", "a", False),
    ],
)
def test_condition_in_cel_decides_about_a_record(registry: ScriptedRegistry, expression: str, street: str, is_written: bool) -> None:
    condition = rule("short", "CEL", kind="CONDITION", expr=expression)
    registry.add("orders-value", {"schema": ADDRESS, "ruleSet": {"domainRules": [condition]}})
    serde = AvroSerde(registry.url, None, NEWEST)

    if is_written:
        assert serde.deserialize("orders", serde.serialize("orders", {"street": street})) == {"street": street}
    else:
        with pytest.raises(RuleFailed, match="the rule short of the schema rejects the record"):
            serde.serialize("orders", {"street": street})


def test_expression_in_cel_makes_another_record(registry: ScriptedRegistry) -> None:
    rules = [rule("longer", "CEL", mode="WRITE", expr="{'street': message.street + '!'}")]
    registry.add("orders-value", {"schema": ADDRESS, "ruleSet": {"domainRules": rules}})
    serde = AvroSerde(registry.url, None, NEWEST)

    assert serde.deserialize("orders", serde.serialize("orders", {"street": "a"})) == {"street": "a!"}
