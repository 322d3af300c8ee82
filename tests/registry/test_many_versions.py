"""A subject's earlier versions are parsed once, however many there are, and a lookup still finds each of them."""

import json

import pytest

from odradek.registry import schema_reader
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
