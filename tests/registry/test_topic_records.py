"""The state that records of `_schemas` make, also of records that other registries have written."""

from __future__ import annotations

import json
from typing import Any
from uuid import UUID

import pytest

from odradek.registry.context_prefix import without_context_prefix
from odradek.registry.core.deletion import decide_delete_subject
from odradek.registry.core.election import DUPLICATE_URLS, Assignment, Identity, assignment_in, elect, identity_in
from odradek.registry.core.schema_version import Content
from odradek.registry.core.state import State
from odradek.registry.core.topic_records import SchemaKey, UnreadableRecord, decode_key

CONFLUENT = b'{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}'
KARAPACE = b'{"subject":"s","version":1,"magic":1,"keytype":"SCHEMA"}'


def value(schema: str = '"int"', schema_id: int = 1, **fields: Any) -> bytes:
    return json.dumps({"subject": "s", "version": 1, "id": schema_id, "schema": schema, **fields}).encode()


def test_guid_is_that_of_confluents_registry() -> None:
    text = '{"type":"record","name":"myrecord","fields":[{"type":"string","default":null,"name":"f"}]}'
    assert UUID(bytes=Content(text).digest()) == UUID("1d20cbb9-e5e3-5e97-54e7-da170b6e5ddb")


@pytest.mark.parametrize("keys", [[CONFLUENT], [KARAPACE], [CONFLUENT, KARAPACE], [KARAPACE, CONFLUENT]])
def test_deletion_covers_every_spelling_of_a_key(keys: list[bytes]) -> None:
    """Compaction compares bytes: one that was forgotten would bring the schema back."""
    state = State()
    for key in keys:
        state.replay(key, value(deleted=True))
    _, records = decide_delete_subject(state, "s", is_permanent=True)

    written = [key for record in records for key in state.keys_to_write(record.key) if isinstance(record.key, SchemaKey)]
    assert sorted(written) == sorted(keys)
    for key in written:
        state.replay(key, None)
    assert list(state.subjects()) == []


def test_second_schema_with_an_id_is_left_out() -> None:
    state = State()
    state.replay(CONFLUENT, value())
    with pytest.raises(UnreadableRecord, match="belongs to a different schema"):
        state.replay(CONFLUENT.replace(b'"s"', b'"t"'), value('"string"'))
    assert list(state.subjects()) == ["s"]


@pytest.mark.parametrize("subject", ["orders-value", "Bücher", ":.shop:orders", "a:b", 'said "so"', "back\\slash", "tab\t", "\x7f"])
def test_schema_key_means_the_same_when_it_was_written(subject: str) -> None:
    key, state = SchemaKey(subject, 12), State()
    assert decode_key(key.encode()) == key
    state.replay(key.encode(), value())
    assert state.keys_to_write(key) == [key.encode()]


@pytest.mark.parametrize("schema_id", [1, 2])
def test_version_becomes_another_schema_only_when_it_is_imported(schema_id: int) -> None:
    state = State()
    state.replay(CONFLUENT, value())
    with pytest.raises(UnreadableRecord, match="version 1 of s is already a different schema"):
        state.replay(CONFLUENT, value('"string"', schema_id))
    assert state.overruled == {SchemaKey("s", 1)}

    state.replay(b'{"keytype":"MODE","magic":0}', b'{"mode":"IMPORT"}')
    state.replay(CONFLUENT, value('"string"', schema_id))
    assert [(one.id, one.content.schema) for one in state.versions("s")] == [(schema_id, '"string"')]
    assert state.overruled == set()


def test_subject_is_deleted_up_to_the_version_that_the_record_names() -> None:
    state = State()
    for number in (1, 2, 3):
        state.replay(CONFLUENT.replace(b"1,", b"%d," % number, 1), value(f'"{number}"', number))
    state.replay(b'{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}', b'{"subject":"s","version":2}')
    assert [one.version for one in state.versions("s")] == [3]


@pytest.mark.parametrize(
    ("key", "data"),
    [(None, None), (b"{", None), (b"[]", b"{}"), (b'{"keytype":"ASSOC"}', b"{}"), (CONFLUENT, b'{"id":1}'), (CONFLUENT, b"1")],
)
def test_record_that_cannot_be_read_changes_nothing(key: bytes | None, data: bytes | None) -> None:
    state = State()
    with pytest.raises(UnreadableRecord):
        state.replay(key, data)
    assert list(state.subjects()) == []


def test_members_elect_the_smallest_address_unless_one_leads_already() -> None:
    first, second = Identity(host="a", port=1), Identity(host="b", port=1)
    leading = Identity(host="b", port=1, is_leader=True)

    assert elect({"x": second, "y": first}).leader_id == "y"
    assert elect({"x": leading, "y": first}) == Assignment(leader_id="x", leader=leading)
    assert elect({"x": first, "y": first}) == Assignment(error=DUPLICATE_URLS)
    assert elect({"x": Identity(host="a", port=1, is_eligible=False)}) == Assignment()


def test_identity_and_assignment_are_read_as_they_were_written() -> None:
    identity = Identity(host="a", port=8081, scheme="https")
    assignment = Assignment(leader_id="x", leader=identity)

    assert identity.encode() == b'{"version":1,"host":"a","port":8081,"master_eligibility":true,"scheme":"https","leader":false}'
    assert identity_in(identity.encode()) == identity
    assert assignment_in(assignment.encode()) == assignment
    assert (identity_in(b"?").is_eligible, assignment_in(b"?")) == (False, Assignment())


@pytest.mark.parametrize(
    ("path", "query", "found"),
    [
        ("/subjects/a", "x=1", ("/subjects/a", "x=1")),
        ("/contexts/.c/subjects/a%2Fb/versions", "", ("/subjects/:.c:a%2Fb/versions", "")),
        ("/contexts/c/config", "", ("/config/:.c:", "")),
        ("/contexts/.c/subjects", "subjectPrefix=a", ("/subjects", "subjectPrefix=%3A.c%3Aa")),
        ("/contexts/.c/schemas/ids/1", "", ("/schemas/ids/1", "subject=%3A.c%3A")),
        ("/contexts/.c", "", ("/contexts/.c", "")),
    ],
)
def test_path_below_a_context_means_subjects_in_it(path: str, query: str, found: tuple[str, str]) -> None:
    assert without_context_prefix(path, query) == found


@pytest.mark.parametrize("schema", ['"int"', "", '{"doc":"a \\"b\\" c"}', 'syntax = "proto3";\n', "Bücher", "\\", '\\"', '"'])
@pytest.mark.parametrize("spacing", [(",", ":"), (", ", ": ")])
def test_schema_is_the_same_on_the_short_way_of_reading(schema: str, spacing: tuple[str, str]) -> None:
    """Records without spaces are read without a parser where nothing but quotation marks is escaped."""
    state = State()
    for deleted in (False, True):
        fields = {"subject": "s", "version": 1, "id": 7, "schemaType": "PROTOBUF", "schema": schema, "deleted": deleted}
        state.replay(CONFLUENT, json.dumps(fields, separators=spacing).encode())
        (version,) = state.versions("s", deleted=True)
        assert (version.id, version.content, version.is_deleted) == (7, Content(schema, "PROTOBUF"), deleted)


def test_record_is_left_out_when_its_text_does_not_end() -> None:
    with pytest.raises(UnreadableRecord, match=r"invalid JSON|not a JSON object"):
        State().replay(CONFLUENT, b'{"subject":"s","version":1,"id":7,"schema":","deleted":false}')


def test_id_stays_with_a_schema_when_the_version_that_had_it_first_goes() -> None:
    """IMPORT can give one schema several ids."""
    state = State()
    state.replay(b'{"keytype":"MODE","magic":0}', b'{"mode":"IMPORT"}')
    keys = [CONFLUENT.replace(b"1,", b"%d," % number, 1) for number in (1, 2, 3)]
    for key, schema_id in zip(keys, (5, 6, 5), strict=True):
        state.replay(key, value(schema_id=schema_id))
    ids, digest = state.ids("."), Content('"int"').digest()

    found = [(ids.id_of(digest), ids.versions_of(5), ids.versions_of(6))]
    for key in (keys[0], keys[2], keys[1]):
        state.replay(key, None)
        found.append((ids.id_of(digest), ids.versions_of(5), ids.versions_of(6)))

    first, second, third = (SchemaKey("s", number) for number in (1, 2, 3))
    assert found == [(5, [first, third], [second]), (5, [third], [second]), (6, [], [second]), (None, [], [])]
