"""Reads Avro data with the writer's schema, and resolves it to the reader's as Python values.

fastavro only decodes. Its own resolution takes the first union branch that a value can be promoted to, so a long loses digits in
`["double", "long"]`, and it returns defaults without their logical types.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, final

from odradek.schema.avro import nodes
from odradek.serde.avro_decoder import avro_decoder
from odradek.serde.avro_defaults import Defaults
from odradek.serde.avro_layout import layout_of
from odradek.serde.avro_parsing import ParsedAvro
from odradek.serde.connect_types import marked_conversion
from odradek.serde.resolution import Resolver
from odradek.values.avro import is_invalid_decimal, type_of
from odradek.values.conversion import Convert
from odradek.values.model import TIME_KINDS, Field, Type

log = logging.getLogger("odradek.serde")


def avro_reader(writer: ParsedAvro, reader: ParsedAvro, *, names_records: bool) -> Callable[[bytes], Any]:
    """A function that reads one value. It raises SchemaMismatch, UnreadableColumn, or fastavro's errors for damaged data.

    With `names_records`, a record is returned as `(full name, record)` if its union has another record or a map.
    """
    if writer.text == reader.text and not names_records and isinstance(writer.schema, dict) and writer.schema["type"] == "record":
        return avro_decoder(writer.schema)
    resolver = _PythonResolver(reader, names_records)
    convert = resolver.resolution(type_of(writer.root, writer.types), type_of(reader.root, reader.types))
    decode = avro_decoder(layout_of(writer.root, writer.types, resolver.logical_attributes))

    def read(payload: bytes) -> Any:
        record = decode(payload)
        return record["value"] if convert is None else convert(record["value"])

    return read


@final
class _PythonResolver(Resolver):
    """fastavro applies the writer's logical types, and their values stay as they are."""

    def __init__(self, reader: ParsedAvro, names_records: bool) -> None:
        super().__init__(keeps_written_order=True)
        self._names_records = names_records
        self._defaults = Defaults(reader.types, is_logical=True, names_records=names_records)
        # The identities of the attributes of the writer's scalars that the reader uses.
        self._used: set[int] = set()

    def _present(self, written: Type, wanted: Type) -> Convert | None:
        return marked_conversion(written, wanted) or super()._present(written, wanted)

    def scalar(self, written: Type, wanted: Type) -> Convert | None:
        self._used.add(id(written.properties))
        if written.kind == "int" and wanted.kind in TIME_KINDS:
            unit = "days" if wanted.kind == "date" else wanted.unit
            log.warning(
                "the writer's schema has no time unit, so the reader's applies",
                extra={"type": wanted.kind, "unit": unit, "help": "if the integer does not count this unit, declare an int and convert it"},
            )
        match written.encoding, wanted.encoding:
            case "int" | "long", "float" | "double":
                return lambda value: float(value) if isinstance(value, int) else value
            case "string", "bytes":
                return lambda value: value.encode() if isinstance(value, str) else value
            case "bytes", "string":
                return lambda value: value.decode() if isinstance(value, bytes) else value
        return None

    def default(self, struct_type: Type, field: Field) -> Any:
        return self._defaults.of_field(str(struct_type.name), field.name)

    def branch(self, union: Type, branch: Field) -> Convert | None:
        is_named = self._names_records and sum(one.type.kind in ("struct", "map") for one in union.fields) > 1
        return (lambda value: (branch.type.name, value)) if is_named and branch.type.kind == "struct" else None

    def logical_attributes(self, node: nodes.Primitive | nodes.ArrayType | nodes.MapType | nodes.NamedType) -> nodes.Attributes:
        """The logical type of a skipped scalar is not decoded, so an invalid value there is no error."""
        if isinstance(node, nodes.Primitive | nodes.FixedType) and id(node.attributes) not in self._used:
            return {}
        size = node.size if isinstance(node, nodes.FixedType) else None
        return node.attributes if "logicalType" in node.attributes and not is_invalid_decimal(node.attributes, size) else {}
