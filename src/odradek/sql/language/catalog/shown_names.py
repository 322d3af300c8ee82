"""Shows names as the standard dialect does. The catalog stores `orders` as `ORDERS`, and the engine's messages quote the stored form.

Only the display changes. A word is a name if the statement or the user's catalog has that name. Topics and values are case-sensitive,
so a word stays as it is in quotes, in a command line and after "topic". So does a word that the user has written in upper case.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final, final

from odradek.base.sql_labels import unfolded
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.expressions import FunctionCall, Node
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import AnalyticCall
from odradek.sql.language.syntax.sql_names import sql_relation
from odradek.sql.language.syntax.statements import CreateConnector, Describe, DropConnector
from odradek.sql.language.types.sql_types import StructType, nested_types

_PART: Final = re.compile(
    r"""
      (?P<noun>\b(?i:column|field|source|stream|table|view|alias|name|into|join):?\ ')(?P<named>[\w.]+)(?=')
    | (?<!\w)'[^'\n]*' | "[^"\n]*" | `odradek\ [^`\n]*`
    | (?:\b(?i:topics?|subjects?)\W{1,3}|\b(?:Read|Write|Describe|Alter|Create|Delete)\ on\ )[\w.-]*[A-Z][\w.-]*
    | (?:^|(?<=[.:]\ )|(?<=\n))A\ (?!does|is|has|cannot)  # the article
    | `(?P<backquoted>[\w.]+)`
    | (?P<bare>\w++(?:\.\w++)*+)(?!-\w)
    | [\w-]+
    """,
    re.VERBOSE,
)
# The fields of a syntax node that hold names, and the keys of a statement's JSON that hold sentences.
_NAME_FIELDS: Final = ("name", "full_name", "new_name", "alias", "schema", "source", "view", "columns")
_SENTENCE_KEYS: Final = frozenset({"message", "problem", "fault", "detached", "queryWarnings", "errorMessage"})


@final
class ShownNames:
    """`catalog` must return only what the user may see. `written` is the text of the `statements`."""

    def __init__(self, catalog: Callable[[], Catalog], statements: Sequence[Node], written: str) -> None:
        self._catalog, self._statements, self._written = catalog, statements, written

    def in_text(self, text: str) -> str:
        words = {word for part in _PART.finditer(text) if (word := _word_of(part)) and unfolded(word) != word}
        if not words:
            return text
        names = {part for name in (*self._in_statement, *words) for part in self._catalog_names(name)}
        names |= {part for name in self._in_statement for part in name.split(".")}
        shown = {word for word in words if names.issuperset(word.split(".")) and not self._is_written(word)}

        def replacement(part: re.Match[str]) -> str:
            if (word := _word_of(part)) not in shown:
                return part[0]
            # Backquotes keep the case, so `orders` would be another name.
            return sql_relation(word) if part["backquoted"] else (part["noun"] or "") + unfolded(word)

        return _PART.sub(replacement, text)

    def in_error(self, error: SqlError) -> None:
        error.message = self.in_text(error.message)
        error.hint = error.hint and self.in_text(error.hint)

    def in_entity(self, value: Any, *, is_sentence: bool = False) -> Any:
        """Programs compare the other values of a statement's JSON, so those keep the stored names."""
        if isinstance(value, dict):
            return {key: self.in_entity(member, is_sentence=key in _SENTENCE_KEYS) for key, member in value.items()}
        if isinstance(value, list):
            return [self.in_entity(item, is_sentence=is_sentence) for item in value]
        return self.in_text(value) if is_sentence and isinstance(value, str) else value

    @cached_property
    def _in_statement(self) -> set[str]:
        nodes = (node for statement in self._statements if not _names_a_connector(statement) for node in nodes_of(statement))
        values = [getattr(node, name, None) for node in nodes if not isinstance(node, FunctionCall | AnalyticCall) for name in _NAME_FIELDS]
        return {item for value in values for item in (value if type(value) is tuple else (value,)) if isinstance(item, str)}

    def _catalog_names(self, name: str) -> Iterator[str]:
        """Yield the parts of a relation's name, and its columns and fields. Its errors can also quote those of its inputs."""
        catalog = self._catalog()
        if any(name in known for known in (catalog.sources, catalog.plain_views, catalog.indexes, catalog.databases, catalog.sinks)):
            yield from name.split(".")
        for source in _with_inputs(name, catalog):
            yield from source.name.split(".")
            for column in source.schema.columns:
                if column.standard_name != column.name:
                    yield column.name
                structs = (inner for inner in nested_types(column.type) if isinstance(inner, StructType))
                yield from (field.name for struct in structs for field in struct.fields if struct.key_of(field.name) != field.name)
        if name in catalog.plain_views:
            yield from (column.name for column in catalog.plain_views[name].columns)

    def _is_written(self, word: str) -> bool:
        return word in self._written and re.search(rf"(?<![\w'`]){re.escape(word)}\b", self._written) is not None


def _names_a_connector(statement: Node) -> bool:
    """Connect's names are case-sensitive, so they are shown as they are."""
    return isinstance(statement, CreateConnector | DropConnector) or (isinstance(statement, Describe) and statement.what == "CONNECTOR")


def _with_inputs(name: str, catalog: Catalog) -> list[Source]:
    names = [name]
    for known in names:
        for query in (*catalog.writers(known), *filter(None, [catalog.materializing(known)])):
            names += [source for source in query.sources if source not in names]
    return [catalog.sources[known] for known in names if known in catalog.sources]


def _word_of(part: re.Match[str]) -> str:
    return part["named"] or part["backquoted"] or part["bare"] or ""
