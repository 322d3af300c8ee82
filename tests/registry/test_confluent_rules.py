"""Which schemas the registry accepts and treats as equal, following Confluent's registry; and the registry's metrics."""

from __future__ import annotations

import json

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.schema.protobuf import parse
from tests.registry.asking import record

OPTIONS = """syntax = "proto3"; package shop; import "google/protobuf/descriptor.proto";
extend google.protobuf.FieldOptions { string unit = 50001; }
message Parcel { int32 weight = 1 [(shop.unit) = "g", deprecated = true]; }"""


def body(schema, kind="AVRO", **more):
    return {"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": kind, **more}


def enum(**more):
    return {"type": "enum", "name": "Color", "symbols": ["RED"], **more}


def test_a_schema_with_references_is_found_by_its_inlined_form(ask, subject):
    customer = record("Customer", number="long")
    ask.register("customer", customer)
    known = ask.register(subject, record("Order", buyer="Customer"), references=[{"name": "Customer", "subject": "customer", "version": 1}])

    assert ask(f"POST /subjects/{subject}", body(record("Order", buyer=customer)))[1]["id"] == known
    assert ask.register(subject, record("Order", buyer=customer)) == known
    assert ask.refusal(f"POST /subjects/{subject}", body(record("Order", buyer=record("Customer", number="int")))) == 40403


def test_the_order_of_avro_properties_and_aliases_does_not_matter(ask, subject):
    known = ask.register(subject, {**record("A"), "x": 1, "y": 2, "aliases": ["B", "C"]})
    reordered = {**record("A"), "y": 2, "x": 1, "aliases": ["C", "B"]}

    assert ask(f"POST /subjects/{subject}", body(reordered))[1]["id"] == known
    assert ask.refusal(f"POST /subjects/{subject}", body({**reordered, "doc": "new"})) == 40403


@pytest.mark.parametrize("is_former", [False, True])
def test_normalized_protobuf_is_found_in_both_option_orders(ask, subject, is_former):
    parsed = parse(OPTIONS, {})
    stored = parsed.former_normal_text() if is_former else parsed.normalized().canonical_text
    known = ask(f"POST /subjects/{subject}/versions", body(stored, "PROTOBUF"))[1]["id"]

    assert (stored.index("(shop.unit)") < stored.index("deprecated")) == is_former
    assert ask(f"POST /subjects/{subject}?normalize=true", body(OPTIONS, "PROTOBUF"))[1]["id"] == known


def test_version_minus_one_makes_an_earlier_schema_the_latest(ask, subject):
    first = record("A", x="int")
    ask.register(subject, first)
    ask.register(subject, record("A", x="int", y=("int", 0)))

    answers = [ask(f"POST /subjects/{subject}/versions", body(first, version=-1))[1] for _ in range(2)]

    assert [(one["version"], one["metadata"]["properties"]) for one in answers] == [(3, {"confluent:version": "3"})] * 2
    assert ask(f"GET /subjects/{subject}/versions/LATEST")[1]["version"] == 3


@pytest.mark.parametrize(
    "schema",
    [
        body('syntax = "proto3"; import "rules.proto"; message A { string a = 1 [(rules).string.min_len = 1]; }', "PROTOBUF"),
        body(record("A", a=({"type": "fixed", "name": "Key", "size": 16}, ""))),
        body(record("A", a=(enum(), "UNKNOWN"))),
        body(record("A", a=enum(doc="x"), b=enum(doc="y"))),
        body({"definitions": {"remark": "shared parts"}}, "JSON"),
        body({"definitions": {"old": {"$ref": "#/definitions/gone"}}}, "JSON"),
        body({"pattern": r"^[(\]]\(\Q(\E\p{L}$"}, "JSON"),
    ],
)
def test_schemas_that_confluent_accepts_are_accepted(ask, subject, schema):
    assert ask(f"POST /subjects/{subject}/versions", schema)[0] == 200


@pytest.mark.parametrize("schema", [{"pattern": "["}, {"$ref": "#/definitions/a", "definitions": {"a": {"$ref": "#/definitions/gone"}}}])
def test_errors_in_the_used_part_of_a_json_schema_are_rejected(ask, subject, schema):
    assert ask.refusal(f"POST /subjects/{subject}/versions", body(schema, "JSON")) == 42201


def test_small_answers_match_confluent(ask, subject):
    known = ask.register(subject, record("Person"))
    mixed = body({"$ref": "person"}, "JSON", references=[{"name": "person", "subject": subject, "version": 1}])

    assert ask.refusal("POST /subjects/mixed/versions", mixed) == 42201
    assert ask.refusal(f"POST /subjects/{subject}", body("")) == 40403
    assert ask(f"GET /schemas/ids/{known}/versions?subject=other")[1] == [{"subject": subject, "version": 1}]


def test_a_schema_larger_than_a_record_is_rejected_as_too_large(ask, subject):
    assert ask.refusal(f"POST /subjects/{subject}/versions", body({"description": "x" * 1_500_000}, "JSON")) == 42209
    ask.register(subject, record("Small"))


def test_metrics_count_requests_and_schemas(ask, registry, subject):
    def scrape():
        found = list(text_string_to_metric_families(httpx.get(f"{registry.url}/metrics", headers={"Accept": "text/plain"}).text))
        assert all(one.documentation for one in found)
        return {(one.name.removeprefix("odradek_registry_"), *one.labels.values()): one.value for family in found for one in family.samples}

    scrape()
    before = scrape()
    ask(f"GET /schemas/ids/{ask.register(subject, record('Counted'))}")
    after = scrape()

    changed = [("subjects",), ("versions", "AVRO"), ("http_requests_total", "POST", "200"), ("http_requests_total", "GET", "200")]
    assert [after[name] - before.get(name, 0) for name in changed] == [1, 1, 1, 2]
    assert after["leader",] == 1


def test_a_reference_that_would_be_ignored_is_rejected(ask, subject):
    def reference(name, version):
        return {"name": name, "subject": f"{subject}-{name}", "version": version}

    ask.register(f"{subject}-Money", record("Money", cents="long", note="string"))
    ask.register(f"{subject}-Money", record("Money", cents="long"))
    ask.register(f"{subject}-Line", record("Line", price="Money"), references=[reference("Money", 1)])
    order, route = record("Order", line="Line", total="Money"), f"POST /subjects/{subject}/versions"
    line_first = body(order, references=[reference("Line", 1), reference("Money", 2)])
    money_first = body(order, references=[reference("Money", 2), reference("Line", 1)])

    assert "Money would be ignored" in ask(route, line_first)[1]["message"]
    assert "normalization sorts its references" in ask(f"{route}?normalize=true", money_first)[1]["message"]
    assert ask(route, money_first)[0] == 200

    # A schema that was stored without the check can be registered again.
    ask(f"PUT /config/{subject}-old", {"validateNewSchemas": False})
    known = ask(f"POST /subjects/{subject}-old/versions", line_first)[1]["id"]
    ask(f"PUT /config/{subject}-old", {"validateNewSchemas": True})
    assert ask(f"POST /subjects/{subject}-old/versions", line_first)[1]["id"] == known


def test_indirect_references_to_different_versions_are_rejected_unless_the_schema_chooses(ask, subject):
    def reference(name, version=1):
        return {"name": name, "subject": f"{subject}-{name}", "version": version}

    def register(name, references, **fields):
        return ask(f"POST /subjects/{subject}-{name}/versions", body(record(name, **fields), references=references))

    ask.register(f"{subject}-Currency", record("Currency", code="string", note="string"))
    ask.register(f"{subject}-Currency", record("Currency", code="string"))
    for version in (1, 2):
        assert register("Money", [reference("Currency", version)], currency="Currency")[0] == 200
    for name, version in (("Line", 1), ("Discount", 1), ("Tax", 2)):
        assert register(name, [reference("Money", version)], amount="Money")[0] == 200
    conflicting = [reference("Line"), reference("Tax")]

    status, error = register("Order", conflicting, line="Line", tax="Tax")

    assert status == 422
    assert f"Line uses version 1 of {subject}-Currency, and Tax uses version 2" in error["message"]
    assert register("Offer", [reference("Line"), reference("Discount")], line="Line", discount="Discount")[0] == 200
    assert register("Order", [reference("Money", 2), *conflicting], line="Line", tax="Tax")[0] == 200
    # Order's choice also applies to the schemas that refer to it.
    assert register("Invoice", [reference("Order"), reference("Tax")], order="Order", tax="Tax")[0] == 200
