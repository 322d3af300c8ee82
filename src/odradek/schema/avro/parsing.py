"""Parses an Avro schema and its references into the tree in `nodes`.

The rules follow the Avro specification. Where Java's Avro differs, they follow Java, because other registries use it: comments and forward
references are allowed, and unknown logical types and attributes are kept. A stored schema is parsed leniently, because its names, symbols
and defaults were validated when it was registered.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import cast

from odradek.schema.avro.json_text import JsonValue, is_deeper, read_json, write_json
from odradek.schema.avro.nodes import (
    PRIMITIVE_NAMES,
    TYPE_NAMES,
    ArrayType,
    Attributes,
    EnumType,
    Field,
    FixedType,
    FullName,
    MapType,
    NamedType,
    Node,
    Primitive,
    PrimitiveName,
    RecordType,
    Reference,
    UnionType,
)
from odradek.schema.parsed_schema import InvalidSchema

# References are parsed again for every schema that uses them.
REFERENCES_MAX = 1_000

# Validating a default takes several stack frames per level.
DEFAULT_LEVELS_MAX = 100

FIXED_SIZE_MAX = 2**31 - 1

JsonObject = dict[str, JsonValue]

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_DECIMAL_NUMBER = re.compile(r"\s*[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?\s*|[+-]?(NaN|Infinity)")

# The attributes that define a type. All others are kept unchanged, even those with a meaning elsewhere, such as "order" in a record.
_TYPE_KEYS = frozenset({"doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"})
_ENUM_KEYS = _TYPE_KEYS | {"default"}
_FIELD_KEYS = frozenset({"default", "doc", "name", "order", "type", "aliases"})
_ORDERS = frozenset({"ascending", "descending", "ignore"})


@dataclass(frozen=True, slots=True)
class ParsedText:
    """`types` has every named type. `referenced` has the names of those that references define."""

    root: Node
    types: Mapping[FullName, NamedType]
    referenced: frozenset[FullName]
    # Repeated definitions of a name. They are allowed if they are equivalent.
    repeated: tuple[NamedType, ...]


def parse_text(text: str, references: Mapping[str, str], *, is_new: bool) -> ParsedText:
    """Parses the references and then the schema.

    Raises:
        InvalidSchema: the schema or a reference is invalid.
    """
    if len(references) > REFERENCES_MAX:
        raise InvalidSchema(f"The schema refers to {len(references):,} others, directly or not; {REFERENCES_MAX:,} are allowed.")
    types: dict[FullName, NamedType] = {}
    pending: list[_Pending] = []
    for name, referenced_text in references.items():
        reader = _Reader(types, is_new=False)
        try:
            reader.read(referenced_text)
        except InvalidSchema as error:
            raise InvalidSchema(f'In the reference "{name}": {error}') from None
        pending += reader.pending
    referenced = frozenset(types)
    reader = _Reader(types, is_new=is_new)
    root = reader.read(text)
    for mention in (*pending, *reader.pending):
        if mention.name not in types:
            raise _undefined(mention, types, references)
    return ParsedText(root, types, referenced, tuple(reader.repeated))


@dataclass(frozen=True, slots=True)
class _Pending:
    """A name that was not yet defined when it was used."""

    name: FullName
    path: str


def _undefined(mention: _Pending, types: Mapping[FullName, NamedType], references: Mapping[str, str]) -> InvalidSchema:
    keyword = mention.name.simple
    if keyword in {"object", "integer", "number"}:
        return InvalidSchema(f'Avro has no type "{keyword}" (at {mention.path}). A JSON Schema is sent with the schemaType JSON.')
    if keyword in TYPE_NAMES:
        return InvalidSchema(f'"{keyword}" alone is not a type (at {mention.path}): write "type": {{"type": "{keyword}", ...}}.')
    message = f'The type "{mention.name}" is not defined (at {mention.path}).'
    alike = sorted(str(name) for name in types if name.simple == mention.name.simple)
    if alike:
        return InvalidSchema(f"{message} Did you mean {', '.join(alike)}? Use the full name, or the same namespace.")
    brought = f"The references define {', '.join(references)}." if references else "There are no references."
    return InvalidSchema(f"{message} It must be defined in the schema or in one of its references. {brought}")


@dataclass(slots=True)
class _Reader:
    """Parses one text. Each method takes the enclosing namespace, and the current path for error messages."""

    types: dict[FullName, NamedType]
    is_new: bool
    pending: list[_Pending] = field(default_factory=list)
    repeated: list[NamedType] = field(default_factory=list)
    # Includes types whose body is still being parsed, because they can already be referred to.
    _names: set[FullName] = field(default_factory=set)

    def read(self, text: str) -> Node:
        value = read_json(text)
        self._names.update(self.types)
        return self._node(value, "/", "")

    def _node(self, value: JsonValue, path: str, namespace: str) -> Node:
        if isinstance(value, str):
            return self._mentioned(value, path, namespace)
        if isinstance(value, list):
            return self._union(value, path, namespace)
        if not isinstance(value, dict):
            raise InvalidSchema(f"A type is a name, an object or a list of types, not {_shown(value)} (at {path}).")
        keyword = value.get("type")
        if keyword is None:
            raise InvalidSchema(f'The type at {path} has no "type".')
        if not isinstance(keyword, str):
            raise InvalidSchema(f'"type" must be the name of a type (at {path}). If the type is {_shown(keyword)}, write that alone.')
        match keyword:
            case "record" | "error" | "enum" | "fixed":
                return self._named(keyword, value, path, namespace)
            case "array":
                return ArrayType(self._inner("items", value, path, namespace), _others(value, _TYPE_KEYS))
            case "map":
                return MapType(self._inner("values", value, path, namespace), _others(value, _TYPE_KEYS))
        if keyword in PRIMITIVE_NAMES:
            return Primitive(PrimitiveName(keyword), _others(value, _TYPE_KEYS))
        return self._mentioned(keyword, path, namespace)

    def _inner(self, key: str, value: JsonObject, path: str, namespace: str) -> Node:
        if key not in value:
            raise InvalidSchema(f'The {value["type"]} at {path} has no "{key}", which specifies its element type.')
        return self._node(value[key], _below(path, key), namespace)

    def _mentioned(self, text: str, path: str, namespace: str) -> Node:
        if text in PRIMITIVE_NAMES:
            return Primitive(PrimitiveName(text), {})
        name = FullName.of(text, namespace)
        if name not in self._names:
            # A name without a dot can refer to a type without a namespace from any namespace.
            without_namespace = FullName("", text)
            if "." not in text and without_namespace in self._names:
                return Reference(without_namespace)
            self.pending.append(_Pending(name, path))
        return Reference(name)

    def _union(self, branches: list[JsonValue], path: str, namespace: str) -> UnionType:
        nodes: list[Node] = []
        seen: set[str] = set()
        for index, branch in enumerate(branches):
            if isinstance(branch, list):
                raise InvalidSchema(f"A union cannot contain another union (at {_below(path, index)}). Put all types into one list.")
            node = self._node(branch, _below(path, index), namespace)
            kind = _kind_in_union(node)
            if kind in seen:
                raise InvalidSchema(f'The union at {path} contains "{kind}" twice, which is ambiguous.')
            seen.add(kind)
            nodes.append(node)
        return UnionType(tuple(nodes))

    def _named(self, keyword: str, value: JsonObject, path: str, namespace: str) -> Reference:
        name = self._name(keyword, value, path, namespace)
        is_repeated = name in self._names
        self._names.add(name)
        doc = value.get("doc")
        listed_aliases = _strings("aliases", value, f'{keyword} "{name}"')
        aliases = tuple(dict.fromkeys(FullName.of(alias, name.namespace) for alias in listed_aliases))
        common_doc = doc if isinstance(doc, str) else None
        defined: NamedType
        if keyword == "enum":
            symbols, default = self._symbols(name, value)
            attributes = _others(value, _ENUM_KEYS)
            defined = EnumType(name=name, doc=common_doc, aliases=aliases, attributes=attributes, symbols=symbols, default=default)
        elif keyword == "fixed":
            attributes = _others(value, _TYPE_KEYS)
            defined = FixedType(name=name, doc=common_doc, aliases=aliases, attributes=attributes, size=_size(name, value))
        else:
            fields = self._fields(name, value, path)
            attributes = _others(value, _TYPE_KEYS)
            defined = RecordType(name=name, doc=common_doc, aliases=aliases, attributes=attributes, fields=fields, keyword=keyword)
        if is_repeated:
            self.repeated.append(defined)
        else:
            self.types[name] = defined
        return Reference(name)

    def _name(self, keyword: str, value: JsonObject, path: str, enclosing_namespace: str) -> FullName:
        text = value.get("name")
        if not isinstance(text, str) or not text:
            raise InvalidSchema(f'The {keyword} at {path} has no "name".')
        namespace = value.get("namespace")
        if namespace is None:
            namespace = enclosing_namespace
        if not isinstance(namespace, str):
            raise InvalidSchema(f'The namespace of "{text}" must be a string, not {_shown(namespace)}.')
        name = FullName.of(text, namespace)
        if str(name) in PRIMITIVE_NAMES:
            raise InvalidSchema(f'A {keyword} cannot be named "{name}", which is an Avro type. Use another name or a namespace.')
        for part in (*(name.namespace.split(".") if name.namespace else ()), name.simple):
            self._check_name(part, f'The {keyword} "{name}"')
        return name

    def _check_name(self, name: str, what: str) -> None:
        if self.is_new and not _NAME.fullmatch(name):
            raise InvalidSchema(
                f'{what} is not allowed: "{name}" may have only letters A to Z, digits and _, and must not start with a digit.'
            )

    def _symbols(self, name: FullName, value: JsonObject) -> tuple[tuple[str, ...], str | None]:
        if "symbols" not in value:
            raise InvalidSchema(f'The enum "{name}" has no "symbols".')
        symbols = _strings("symbols", value, f'enum "{name}"')
        for symbol in symbols:
            self._check_name(symbol, f'The symbol "{symbol}" of the enum "{name}"')
        _refuse_doubles(symbols, f'The enum "{name}" has the symbol')
        default = value.get("default")
        if default is not None and self.is_new and default not in symbols:
            raise InvalidSchema(
                f'The enum "{name}" has the default {_shown(default)}, which is not one of its symbols: {", ".join(symbols)}.'
            )
        return symbols, default if isinstance(default, str) else None

    def _fields(self, record: FullName, value: JsonObject, path: str) -> tuple[Field, ...]:
        listed = value.get("fields")
        if not isinstance(listed, list):
            raise InvalidSchema(f'The record "{record}" has no list of "fields"; an empty one is fine.')
        fields: list[Field] = []
        for index, item in enumerate(listed):
            if not isinstance(item, dict):
                raise InvalidSchema(f'A field of the record "{record}" is an object with a name and a type, not {_shown(item)}.')
            name = item.get("name")
            if not isinstance(name, str):
                raise InvalidSchema(f'Field {index + 1} of the record "{record}" has no "name".')
            self._check_name(name, f'The field "{name}" of the record "{record}"')
            if "type" not in item:
                raise InvalidSchema(f'The field "{name}" of the record "{record}" has no "type".')
            node = self._node(item["type"], _below(path, f"fields/{index}/type"), record.namespace)
            fields.append(_field(name, node, item, record))
        _refuse_doubles(tuple(one.name for one in fields), f'The record "{record}" has the field')
        return tuple(fields)


def _field(name: str, node: Node, item: JsonObject, record: FullName) -> Field:
    what = f'field "{name}" of the record "{record}"'
    order = item.get("order", "ascending")
    if not isinstance(order, str) or order.lower() not in _ORDERS:
        raise InvalidSchema(f"The {what} has the order {_shown(order)}; use ascending, descending or ignore.")
    default = item.get("default")
    if isinstance(default, str) and isinstance(node, Primitive) and node.name in ("float", "double") and _DECIMAL_NUMBER.fullmatch(default):
        # JSON has no other way to write NaN and the infinities, and Java's Avro accepts any quoted number.
        default = float(default)
    if is_deeper(default, DEFAULT_LEVELS_MAX):
        raise InvalidSchema(f"The default of the {what} is nested more than {DEFAULT_LEVELS_MAX} levels deep.")
    doc = item.get("doc")
    return Field(
        name=name,
        type=node,
        doc=doc if isinstance(doc, str) else None,
        has_default="default" in item,
        default=default,
        order=order.lower(),
        aliases=tuple(dict.fromkeys(_strings("aliases", item, what))),
        attributes=_others(item, _FIELD_KEYS),
    )


def _size(name: FullName, value: JsonObject) -> int:
    size = value.get("size")
    if not isinstance(size, int) or isinstance(size, bool) or not 0 <= size <= FIXED_SIZE_MAX:
        raise InvalidSchema(f'The fixed "{name}" needs a "size" in bytes, an integer from 0 to {FIXED_SIZE_MAX}, not {_shown(size)}.')
    return size


def _strings(key: str, value: JsonObject, what: str) -> tuple[str, ...]:
    """Returns a list of strings, which is empty if the key is absent."""
    listed = value.get(key)
    if listed is None:
        return ()
    if not isinstance(listed, list) or not all(isinstance(item, str) for item in listed):
        raise InvalidSchema(f'"{key}" of the {what} must be a list of names, not {_shown(listed)}.')
    return tuple(cast(list[str], listed))


def _refuse_doubles(names: tuple[str, ...], what: str) -> None:
    seen: set[str] = set()
    for name in names:
        if name in seen:
            raise InvalidSchema(f'{what} "{name}" twice.')
        seen.add(name)


def _kind_in_union(node: Node) -> str:
    match node:
        case Primitive():
            return node.name
        case Reference():
            return str(node.name)
        case ArrayType():
            return "array"
        case MapType():
            return "map"
        case UnionType():
            return "union"


def _others(value: JsonObject, known: frozenset[str]) -> Attributes:
    return {key: inner for key, inner in value.items() if key not in known}


def _below(path: str, step: str | int) -> str:
    return f"{path.rstrip('/')}/{step}"


def _shown(value: JsonValue) -> str:
    """A truncated value for an error message."""
    text = write_json(value)
    return text if len(text) <= 100 else f"{text[:100]}..."
