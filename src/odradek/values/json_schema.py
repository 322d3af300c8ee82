"""Maps JSON Schemas to types, and types to JSON Schemas, with the `connect.*` keywords of Confluent's converter.

A part that does not constrain its values to one type, or that contains itself, is `any`. A `format` is only an annotation, so a
`date-time` stays a string with its own offset. The `properties` of a type are the keywords of its schema.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final, final
from urllib.parse import unquote

from odradek.values import model
from odradek.values.model import Expansion, Field, Type

SCALARS: Final = {"boolean": model.BOOLEAN, "integer": model.INT64, "number": model.FLOAT64, "string": model.STRING}
# By the keyword `connect.type`.
CONNECT_TYPES: Final = {
    **{f"int{bits}": Type("int", bits=bits) for bits in (8, 16, 32, 64)},
    "float32": model.FLOAT32,
    "float64": model.FLOAT64,
    "bytes": model.BYTES,
}
# The branches of a union have this name, followed by their index.
UNION_FIELD: Final = "connect_union_field_"
_JSON_TYPES: Final = {
    **dict.fromkeys(("int", "date", "time", "timestamp"), "integer"),
    **dict.fromkeys(("float", "decimal"), "number"),
    **dict.fromkeys(("string", "bytes", "uuid"), "string"),
    "boolean": "boolean",
}


def type_of(document: Any, referenced: Mapping[str, Any]) -> Type:
    """Raises TypeTooLarge."""
    return _Translator(referenced).of(document, document, ())


@final
class _Translator:
    def __init__(self, documents: Mapping[str, Any]) -> None:
        self._documents = documents
        self._expansion = Expansion()

    def of(self, schema: Any, document: Any, enclosing: tuple[int, ...]) -> Type:
        """`document` is the file that contains `schema`, and `enclosing` has the identities of the schemas around it."""
        self._expansion.count(len(enclosing))
        if not isinstance(schema, dict) or id(schema) in enclosing:
            return model.ANY
        inside, kind = (*enclosing, id(schema)), schema.get("type")
        if isinstance(schema.get("$ref"), str):
            found = self.of(*self._resolved(schema["$ref"], document), inside)
        elif isinstance(kind, list):
            found = self._union([schema | {"type": one} for one in kind], document, inside)
        elif "properties" not in schema and kind not in SCALARS and (branches := schema.get("oneOf") or schema.get("anyOf")):
            found = self._union(branches, document, inside)
            schema = {key: schema[key] for key in ("connect.index", "allOf", "not", "if") if key in schema}
        elif "allOf" in schema:
            own = {key: value for key, value in schema.items() if key != "allOf"}
            found = _merged([self.of(one, document, inside) for one in (*schema["allOf"], own)])
        elif kind == "array":
            found = self._array(schema, document, inside)
        elif kind == "object" or "properties" in schema:
            found = self._object(schema, document, inside)
        else:
            found = _scalar(schema)
        return replace(found, properties={**schema, **found.properties})

    def _resolved(self, reference: str, document: Any) -> tuple[Any, Any]:
        name, _, pointer = reference.partition("#")
        if name:
            document = self._documents.get(name) or self._documents.get(name.rpartition("/")[2])
        schema = document
        for step in pointer.split("/")[1:]:
            key = unquote(step).replace("~1", "/").replace("~0", "~")
            schema = schema.get(key) if isinstance(schema, dict) else None
        return schema, document

    def _array(self, schema: Mapping[str, Any], document: Any, enclosing: tuple[int, ...]) -> Type:
        item, is_map = self.of(schema.get("items"), document, enclosing), schema.get("connect.type") == "map"
        if is_map and isinstance(pair := item.properties.get("items"), list) and len(pair) == 2:
            return Type("map", parts=tuple(self.of(one, document, enclosing) for one in pair))
        return Type("list", parts=(item,), is_entries=is_map and {one.name for one in item.fields} == {"key", "value"})

    def _object(self, schema: Mapping[str, Any], document: Any, enclosing: tuple[int, ...]) -> Type:
        properties = schema.get("properties", {})
        if schema.get("connect.type") == "map" or not properties:
            item = self.of(schema.get("additionalProperties"), document, enclosing)
            if item.kind != "any":
                return Type("map", parts=(model.STRING, item))
        indexes = {name: one.get("connect.index") for name, one in properties.items() if isinstance(one, dict)}
        names = sorted(properties, key=lambda name: index if isinstance(index := indexes.get(name), int) else len(properties))
        required = schema.get("required") or ()
        return Type(
            "struct", fields=[Field(name, self.of(properties[name], document, enclosing), None, name in required) for name in names]
        )

    def _union(self, branches: list[Any], document: Any, enclosing: tuple[int, ...]) -> Type:
        types = [self.of(one, document, enclosing) for one in branches if not (isinstance(one, dict) and one.get("type") == "null")]
        fields = [Field(f"{UNION_FIELD}{index}", one) for index, one in enumerate(types)]
        present = Type("union", fields=fields) if len(types) > 1 else types[0] if types else model.NULL
        return present.nullable(len(types) < len(branches) or any(one.is_nullable for one in types))


def _merged(types: list[Type]) -> Type:
    """Combine the parts of `allOf`: the fields of all objects, or else the first part that has a type."""
    structs = [one for one in types if one.kind == "struct"]
    if not structs:
        return next((one for one in types if one.kind != "any"), types[0])
    required = {field.name for one in structs for field in one.fields if field.is_required}
    fields = {field.name: field._replace(is_required=field.name in required) for one in structs for field in one.fields}
    return Type("struct", fields=list(fields.values()))


def _scalar(schema: Mapping[str, Any]) -> Type:
    has_strings = any(isinstance(value, str) for value in schema.get("enum") or [schema.get("const")])
    return (
        model.connect_logical_type(schema.get("title"), schema)
        or CONNECT_TYPES.get(str(schema.get("connect.type")))
        or SCALARS.get(str(schema.get("type")))
        or (model.STRING if has_strings else Type("any"))
    )


def schema_of(type_: Type, *, is_index_first: bool = False) -> dict[str, Any]:
    """Return the schema as JSON data. Schema ids depend on the order of keywords, so `is_index_first` places `connect.index`."""

    def of(inner: Type) -> dict[str, Any]:
        return schema_of(inner, is_index_first=is_index_first)

    def indexed(index: int, inner: Type) -> dict[str, Any]:
        return {"connect.index": index, **of(inner)} if is_index_first else {**of(inner), "connect.index": index}

    content: dict[str, Any]
    match type_.kind:
        case "struct":
            content = {"type": "object", "properties": {one.name: indexed(index, one.type) for index, one in enumerate(type_.fields)}}
        case "list":
            content = {"type": "array", **({"connect.type": "map"} if type_.is_entries else {}), "items": of(type_.item)}
        case "map" if type_.key.kind == "string":
            content = {"type": "object", "additionalProperties": of(type_.item)}
        case "map":
            content = {"type": "array", "items": {"type": "array", "items": [of(type_.key), of(type_.item)]}}
        case _:
            content = {"type": _JSON_TYPES[type_.kind]}
    content |= {name: value for name, value in type_.properties.items() if value is not None}
    return {"oneOf": [{"type": "null"}, content]} if type_.is_nullable else content
