"""The JSON encoding of the Avro specification: unions name their branch, bytes are ISO 8859-1, and logical types are not applied."""

from __future__ import annotations

import json
from collections.abc import Mapping
from math import isfinite
from typing import Any, final

from odradek.schema.avro import nodes
from odradek.serde.avro_decoder import avro_decoder
from odradek.serde.avro_layout import layout_of
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.errors import UnfitValue
from odradek.serde.registered_schema import Schema
from odradek.values.avro import branch_names
from odradek.values.text import base64_text


@final
class AvroEncoding:
    def __init__(self, schema: Schema, referenced: Mapping[str, Schema]) -> None:
        self._parsed = parsed = parse_avro(schema.text, {name: one.text for name, one in referenced.items()}, is_strict=False)
        self._decode_layout = avro_decoder(layout_of(parsed.root, parsed.types))
        self._has_bytes = '"bytes"' in parsed.text or '"fixed"' in parsed.text

    def decode(self, payload: bytes) -> Any:
        record: Any = {"value": payload} if self._parsed.is_bytes else self._decode_layout(payload)
        return self._encoded(self._parsed.root, record["value"])

    def _encoded(self, node: nodes.Node, value: Any) -> Any:
        match found := nodes.resolved(node, self._parsed.types):
            case nodes.UnionType() if value is not None:
                branches = {name: one for name, one in zip(branch_names(found), found.branches, strict=True) if name}
                name, value = next(iter(value.items())) if len(branches) > 1 else (next(iter(branches)), value)
                return {_tag(branches[name]): self._encoded(branches[name], value)}
            case nodes.RecordType():
                return {one.name: self._encoded(one.type, value[one.name]) for one in found.fields}
            case nodes.ArrayType():
                return [self._encoded(found.items, one) for one in value]
            case nodes.MapType():
                return {key: self._encoded(found.values, one) for key, one in value.items()}
        if isinstance(value, float) and not isfinite(value):
            return json.dumps(value)
        return value.decode("latin-1") if isinstance(value, bytes) else value

    def to_plain(self, data: Any, text: bytes) -> Any:
        """Convert the parsed `text` for `RecordWriter`, which understands named branches and reports what does not fit."""
        return self._plain(self._parsed.root, data, "") if self._has_bytes or b'"NaN"' in text or b'Infinity"' in text else data

    def _plain(self, node: nodes.Node, data: Any, path: str) -> Any:
        match found := nodes.resolved(node, self._parsed.types):
            case nodes.UnionType() if isinstance(data, dict | list | str):
                branches = {tag: one for one in found.branches if (tag := _tag(one)) != "null"}
                if isinstance(data, dict) and len(data) == 1 and (name := next(iter(data))) in branches:
                    return {name: self._plain(branches[name], data[name], path)}
                if len(branches) == 1:
                    return self._plain(next(iter(branches.values())), data, path)
                if self._has_bytes:
                    raise UnfitValue(path.lstrip("."), f"a union value must name its branch: {', '.join(branches)}")
            case nodes.RecordType() if isinstance(data, dict):
                given = (one for one in found.fields if one.name in data)
                return data | {one.name: self._plain(one.type, data[one.name], f"{path}.{one.name}") for one in given}
            case nodes.ArrayType() if isinstance(data, list):
                return [self._plain(found.items, one, f"{path}[{index}]") for index, one in enumerate(data)]
            case nodes.MapType() if isinstance(data, dict):
                return {key: self._plain(found.values, one, f"{path}[{key!r}]") for key, one in data.items()}
            case nodes.Primitive() if found.name.value != "bytes":
                return float(data) if found.name.value in ("float", "double") and data in ("NaN", "Infinity", "-Infinity") else data
            case nodes.Primitive() | nodes.FixedType() if isinstance(data, str):
                if max(data, default="") > "\xff":
                    raise UnfitValue(path.lstrip("."), "bytes are a string of the characters U+0000 to U+00FF")
                return {"base64": base64_text(data.encode("latin-1"))}
        return data


def _tag(branch: nodes.Node) -> str:
    if isinstance(branch, nodes.Reference):
        return str(branch.name)
    return branch.name.value if isinstance(branch, nodes.Primitive) else "array" if isinstance(branch, nodes.ArrayType) else "map"
