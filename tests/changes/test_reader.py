"""The parts of the reader that no copy's tests reach."""

import json
from base64 import b64encode
from decimal import Decimal

import pytest

from odradek.changes.envelopes import JsonParts, operation_of
from odradek.changes.order import log_position
from odradek.changes.placeholders import UNAVAILABLE_VALUE, Placeholder, unavailable_uuid
from odradek.changes.versions import VERSIONS_MAX, TableVersion, Versions

DATA = UNAVAILABLE_VALUE.encode()


def test_the_placeholder_is_found_in_every_encoding():
    forms = {
        "base64": b64encode(DATA).decode(),
        "bytes": [DATA],
        "times": list(DATA),
        "floats": list(map(float, DATA)),
        "decimals": [Decimal(f"{one}.00") for one in DATA],
        "json decimals": [b64encode((one * 100).to_bytes(2)).decode() for one in DATA],
        "numerics": [{"scale": 0, "value": bytes([one])} for one in DATA],
        "uuids": [unavailable_uuid(UNAVAILABLE_VALUE)],
        "geometry": {"wkb": DATA, "srid": None},
    }
    others = {"tens": [one * 10 for one in DATA], "nulls": [None] * len(DATA), "words": ["ž"] * len(DATA), "empty": []}

    assert Placeholder().columns(forms | others) == tuple(forms)


def test_a_cached_schema_does_not_hide_further_fields():
    parts, envelope = JsonParts(json.loads), {"schema": {"type": "int32"}, "payload": 1}
    documents = [envelope, envelope | {"payload": 2}, envelope | {"more": 3}]

    assert [parts.decode(json.dumps(one).encode())[1] for one in documents] == [1, 2, documents[2]]


@pytest.mark.parametrize("others", [{"id": 1, "before": None, "after": None, "source": None}, {"before": "a", "after": "b"}, {}])
def test_a_row_with_the_names_of_an_event_is_not_a_delete(others):
    assert operation_of({"op": "d", **others}) is None


def test_binlog_positions_grow_across_files():
    assert log_position({"file": "bin.000009", "pos": 2**32}) < log_position({"file": "bin.000010", "pos": 4})


def test_versions_with_rows_are_forgotten_last():
    versions, seen = Versions(), [TableVersion((str(one),)) for one in range(VERSIONS_MAX + 1)]
    for time_ms, one in enumerate(seen):
        versions.note(one, (time_ms, 0, 0, 0))
    versions.limit({seen[0].id})

    assert [one.version for one in Versions(versions.text).periods.values()] == [seen[0], *seen[2:]]
