"""A subject's earlier versions are parsed once, however many there are, and a lookup still finds each of them."""

import json

import pytest

from odradek.registry import schema_reader
from odradek.registry.core.state import State
from odradek.registry.schema_reader import SchemaReader
from tests.registry.asking import record

CACHED = 10


def build(number):
    return record("Order", id="int") | {"doc": f"build {number}"}


@pytest.fixture
def reads(monkeypatch):
    """The texts that were requested from the cache of parsed schemas."""
    texts, read = [], SchemaReader.read

    async def counted(self, content, *arguments, **options):
        texts.append(content.schema)
        return await read(self, content, *arguments, **options)

    monkeypatch.setattr(schema_reader, "REMEMBERED_MAX", CACHED)
    monkeypatch.setattr(SchemaReader, "read", counted)
    return texts


def test_registration_reads_as_many_schemas_with_ten_times_the_versions(ask, subject, reads):
    counts = []
    for number in range(4 * CACHED + 1):
        reads.clear()
        ask.register(subject, build(number))
        counts.append(len(reads))

    assert counts[4 * CACHED] == counts[4]


def test_registration_and_lookup_list_no_versions(ask, subject, monkeypatch):
    def register(number):
        body = {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; message Order {{ int32 id{number} = 1; }}'}
        assert ask(f"POST /subjects/{subject}/versions", body)[0] == 200
        assert ask(f"POST /subjects/{subject}", body)[1]["version"] == number + 1

    for number in range(20):
        register(number)
    listed, versions = [], State.versions

    def counted(self, name, **options):
        found = versions(self, name, **options)
        listed.extend(found)
        return found

    monkeypatch.setattr(State, "versions", counted)
    register(20)
    register(3)

    assert len(listed) == 0


def test_versions_that_are_imported_out_of_order_are_listed_in_order(ask, subject):
    for version in (3, 1, 2):
        imported(ask, subject, version, 8_000 + version, build(version + 100))

    assert ask(f"GET /subjects/{subject}/versions")[1] == [1, 2, 3]
    assert ask(f"GET /subjects/{subject}/versions/latest")[1]["version"] == 3


def imported(ask, subject, version, schema_id, schema, **fields):
    assert ask(f"PUT /mode/{subject}?force=true", {"mode": "IMPORT"})[0] == 200
    ask.register(subject, schema, id=schema_id, version=version, **fields)
    assert ask(f"PUT /mode/{subject}", {"mode": "READWRITE"})[0] == 200


def version_of(ask, subject, schema):
    return ask(f"POST /subjects/{subject}", {"schema": json.dumps(schema)})[1].get("version")


def test_inlined_schema_is_found_by_the_current_text_of_a_replaced_reference(ask, subject):
    part, references = f"{subject}-part", [{"name": "Part", "subject": f"{subject}-part", "version": 1}]
    first, second = record("Part", a="int"), record("Part", b="int")
    imported(ask, part, 1, 7_001, first)
    imported(ask, subject, 1, 7_002, record("Whole", part="Part"), references=references)
    assert [version_of(ask, subject, record("Whole", part=inlined)) for inlined in (second, first)] == [None, 1]

    imported(ask, part, 1, 7_003, second)

    assert [version_of(ask, subject, record("Whole", part=inlined)) for inlined in (second, first)] == [1, None]
