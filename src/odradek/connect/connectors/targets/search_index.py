"""The name, the mapping and the documents of a copy in Elasticsearch or OpenSearch. It does no I/O.

A document has every value exactly. A value that its field cannot index, such as NaN or an infinite date, is only missing from searches.
Integers are always `long`, and other numbers `double`, so that a widened column keeps its mapping.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from hashlib import sha256
from itertools import zip_longest
from typing import Any, Final, final

from msgspec.structs import replace

from odradek.changes.row_text import decode_json, encode_json
from odradek.changes.rows import Key, Row, RowBatch, RowType, Table, TableName
from odradek.connect.connectors.elasticsearch.mapping import DATE_FIELD, TEXT_FIELD
from odradek.connect.connectors.targets.documents import documents_of
from odradek.connect.connectors.targets.fitting import unused_name
from odradek.connect.connectors.targets.key_text import KeyText, StrayKey

_IF_UNCHANGED: Final = b',"if_seq_no":%d,"if_primary_term":%d}}\n'
ID_BYTES_MAX: Final = 512
# A longer key has its hash as the ID, and its text in this field.
LONG_KEY_FIELD: Final = "_odradek_key"
_NOT_IN_INDEX_NAMES: Final = re.compile(r"[\\/*?\"<>|\s,#:%\x00-\x1f]")
_DEFAULT_FIELDS_LIMIT: Final = 1_000
# Some versions count fields such as `_id` too.
_METADATA_FIELDS_MAX: Final = 20
_NUMBER: Final = {"type": "double", "ignore_malformed": True}
_KEYWORD: Final = {"type": "keyword"}
_MAPPINGS: Final[Mapping[str, Mapping[str, Any]]] = {
    "boolean": {"type": "boolean"},
    "int": {"type": "long"},
    "string": TEXT_FIELD,
    "bytes": {"type": "binary"},
    # An indexed object would reject a scalar, and a field that has another type in another row.
    "json": {"type": "object", "enabled": False},
    **dict.fromkeys(("float", "decimal"), _NUMBER),
    **dict.fromkeys(("date", "timestamp", "timestamptz"), DATE_FIELD),
}


def index_name(name: TableName) -> str:
    return _NOT_IN_INDEX_NAMES.sub("_", str(name).lower()).lstrip("_-+.") or "table"


def field_names(table: Table) -> dict[str, str]:
    """By column. A dot would nest a field, and the cluster's own fields, such as `_id`, start with an underscore."""
    taken = {column.name for column in table.columns} | {LONG_KEY_FIELD}
    fields = {}
    for column in table.columns:
        field = column.name.replace(".", "_") if column.name.strip() else "_"
        if field != column.name or field.startswith("_"):
            field = unused_name(f"{field}_" if field.startswith("_") else field, taken)
            taken.add(field)
        fields[column.name] = field
    return fields


def properties(table: Table) -> dict[str, Mapping[str, Any]]:
    fields = field_names(table)
    return {fields[column.name]: field_mapping(column.type) for column in table.columns}


def fields_limit(mapped: Mapping[str, Any], settings: Mapping[str, Any]) -> int | None:
    """The `index.mapping.total_fields.limit` that these properties need; None if that of the index's settings suffices."""
    limit = int(settings.get("mapping", {}).get("total_fields", {}).get("limit", _DEFAULT_FIELDS_LIMIT))
    needed = _field_count(mapped) + _METADATA_FIELDS_MAX
    return needed if needed > limit else None


def _field_count(mapped: Mapping[str, Any]) -> int:
    return sum(1 + _field_count(field.get("fields", {})) + _field_count(field.get("properties", {})) for field in mapped.values())


def field_mapping(row_type: RowType) -> Mapping[str, Any]:
    """Any field can have several values."""
    return _MAPPINGS.get((row_type.item or row_type).kind, _KEYWORD)


@final
class IndexDocuments:
    def __init__(self, table: Table) -> None:
        fields = field_names(table)
        self.table = table
        self._fields = [replace(column, name=fields[column.name]) for column in table.columns]
        self._json_fields = {column.name for column in self._fields if column.type.kind == "json"}
        self._own_fields = {*fields.values(), LONG_KEY_FIELD}
        self._keys = KeyText(table)

    def actions(self, batch: RowBatch, version: int, stored: Sequence[Mapping[str, Any]]) -> list[bytes]:
        """The lines of each upsert and then of each delete in a bulk request. `stored` has the result of a get for each.

        An existing document keeps its added fields, and is changed only if it is still the one that was read.
        """
        versioned = b',"version":%d,"version_type":"external_gte"}}\n' % version
        texts, documents = self._keys.texts([*batch.upserted_keys, *batch.deletes]), documents_of(self._fields, batch.upserts)
        lines = []
        for text, former, document in zip_longest(texts, stored, documents):
            document_id = _document_id(text)
            condition = _IF_UNCHANGED % (former["_seq_no"], former["_primary_term"]) if former["found"] else versioned
            if document is None:
                lines.append(b'{"delete":{"_id":%b%b' % (encode_json(document_id), condition))
                continue
            if former["found"]:
                document |= self.added_fields(former, batch.former_fields)
            if document_id is not text:
                document[LONG_KEY_FIELD] = text
            lines.append(b'{"index":{"_id":%b%b%b\n' % (encode_json(document_id), condition, encode_json(document)))
        return lines

    def added_fields(self, hit: Mapping[str, Any], former_fields: Sequence[str]) -> dict[str, Any]:
        """Those that the index's owner has written."""
        source = hit.get("_source", {})
        return {name: source[name] for name in source if name not in self._own_fields and name not in former_fields}

    def ids(self, keys: Sequence[Key]) -> list[str]:
        return list(map(_document_id, self._keys.texts(keys)))

    def stored_form(self, row: Row) -> dict[str, Any]:
        return self._without_nulls(decode_json(encode_json(documents_of(self._fields, [row])[0])))

    def found(self, hits: Sequence[Mapping[str, Any]]) -> list[tuple[Key, Any]]:
        """The keys and stored forms of a search's hits, without the fields that the index's owner has added."""
        found = []
        for hit in hits:
            document = hit.get("_source", {})
            text = document.pop(LONG_KEY_FIELD, None)
            if not isinstance(text, str) or _document_id(text) != hit["_id"]:
                text = hit["_id"]
            key = self._keys.key(text)
            own = {name: value for name, value in document.items() if name in self._own_fields}
            found.append((key, None if isinstance(key[0], StrayKey) else self._without_nulls(own)))
        return found

    def _without_nulls(self, document: Mapping[str, Any]) -> dict[str, Any]:
        """The documents from before an added column lack its field."""
        return {name: value for name, value in document.items() if value is not None or name in self._json_fields}


def _document_id(text: str) -> str:
    if len(text.encode()) <= ID_BYTES_MAX:
        return text
    return "\\H" + sha256(text.encode()).hexdigest()
