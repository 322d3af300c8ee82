"""The `ParsedSchema` implementation for JSON Schema drafts 4, 6, 7, 2019-09 and 2020-12."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import final

from odradek.schema.json_schema.bundle import bundled
from odradek.schema.json_schema.comparison import Comparison, Path, TooManySteps
from odradek.schema.json_schema.differences import KINDS
from odradek.schema.json_schema.finding import Found
from odradek.schema.json_schema.json_text import JsonValue, read_json, write_json
from odradek.schema.json_schema.library import all_documents
from odradek.schema.json_schema.node import shortened
from odradek.schema.json_schema.subschema import Subschema
from odradek.schema.parsed_schema import Difference, InvalidSchema, ParsedSchema, SchemaType

TEXT_CHARACTERS_MAX = 2_000_000
"""The size limit of a new schema or reference. Kafka accepts a megabyte by default, and a registry keeps all schemas in memory."""

REFERENCES_MAX = 1_000

DIFFERENCES_MAX = 500
"""More differences are not useful, and in a deeply nested schema each has a long path."""


def parse(text: str, references: Mapping[str, str], *, is_new: bool = True) -> JsonSchema:
    """Parses a JSON Schema. See `SchemaFormat`."""
    if is_new and len(text) > TEXT_CHARACTERS_MAX:
        raise InvalidSchema(
            f"the schema has {len(text)} characters, and at most {TEXT_CHARACTERS_MAX} are allowed: move parts of it into references"
        )
    if is_new and len(references) > REFERENCES_MAX:
        raise InvalidSchema(f"the schema needs {len(references)} others, and at most {REFERENCES_MAX} are allowed")
    value = read_json(text)
    if not isinstance(value, (dict, bool)):
        raise InvalidSchema("a JSON Schema must be an object, true or false")
    others = {name: _read_reference(name, other) for name, other in references.items()}
    return JsonSchema(write_json(value), all_documents(value, others, is_checked=is_new))


def _read_reference(name: str, text: str) -> JsonValue:
    try:
        return read_json(text)
    except InvalidSchema as error:
        raise InvalidSchema(f"the reference {name!r} cannot be read: {error}") from None


@final
@dataclass(frozen=True, slots=True)
class JsonSchema:
    """Implements `ParsedSchema`."""

    canonical_text: str
    _root: Subschema = field(repr=False)
    _is_sorted: bool = False
    _is_lenient: bool = False

    @property
    def schema_type(self) -> SchemaType:
        return SchemaType.JSON

    @property
    def name(self) -> str | None:
        return self._root.text("title")

    @property
    def field_names(self) -> Collection[str]:
        return self._root.named.get("properties", {})

    def normalized(self) -> JsonSchema:
        return replace(self, canonical_text=write_json(self._root.value, is_sorted=True), _is_sorted=True)

    def formatted(self, form: str) -> str:
        """`resolved` is one text that needs no references; any other form is the canonical text."""
        return write_json(bundled(self._root), is_sorted=self._is_sorted) if form == "resolved" else self.canonical_text

    def lenient(self) -> JsonSchema:
        """This schema under the LENIENT policy, which assumes that data has only the properties that its schema describes."""
        return replace(self, _is_lenient=True)

    def differences_from(self, old: ParsedSchema) -> Sequence[Difference]:
        """Why this schema, under its policy, cannot read what was written with `old`."""
        assert isinstance(old, JsonSchema), "schemas of another type are incompatible without being compared"
        try:
            comparison = Comparison(old._root, self._root, is_lenient=self._is_lenient)
        except TooManySteps as steps:
            return [_difference((), Found("COMPARISON_TOO_LARGE", new=str(steps)))]
        return [
            _difference(path, found, comparison.reason(path, found)) for path, found in islice(comparison.incompatible(), DIFFERENCES_MAX)
        ]


def _difference(path: Path, found: Found, reason: tuple[Path, Found] | None = None) -> Difference:
    explanation = _explanation(path, found)
    if reason is not None:
        explanation += f" At {_written(reason[0])}: {_explanation(*reason)}"
    return Difference(found.kind, _written(path), explanation)


def _explanation(path: Path, found: Found) -> str:
    name = f'"{shortened(path[-1])}"' if path else ""
    return KINDS[found.kind].sentence.format(old=found.old, new=found.new, name=name)


def _written(path: Path) -> str:
    return "#/" + "/".join(path)
