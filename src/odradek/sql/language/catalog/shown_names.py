"""Shows names as the standard dialect does. The catalog stores `orders` as `ORDERS`, and the engine's messages quote the stored form.

Only the display changes. A word is a name if the statement or the user's catalog has that name. Values, topics and quoted names are
case-sensitive, so these parts of a message never change:

- the text of a cause that is not a SqlError, and all that follows the expression whose evaluation has failed
- everything from the first double quote to the last, because a message does not escape the quotes in a value
- a string literal, a command line, and the word after "topic"
- a name that needs quotes, and any word that the user has written in upper case, even in a literal
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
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
from odradek.sql.language.syntax.tokens import RESERVED
from odradek.sql.language.types.sql_types import StructType, nested_types

_PART: Final = re.compile(
    r"""
      (?P<noun>\b(?i:column|field|source|stream|table|view|alias|name|into|join):?\ ')(?P<named>[\w.]+)(?=')
    | (?<!\w)'(?:\\'|''|[^'])*' | "(?s:.*"|.*) | `odradek\ [^`\n]*`
    | (?:\b(?i:topics?|subjects?)\W{1,3}|\b(?:Read|Write|Describe|Alter|Create|Delete)\ on\ )[\w.-]*[A-Z][\w.-]*
    | (?:^|(?<=[.:]\ )|(?<=\n))A\ (?!does|is|has|cannot)  # the article
    | `(?P<backquoted>[\w.]+)` | `[^`\n]*`
    | (?P<bare>\w++(?:\.\w++)*+)(?!-\w)
    | [\w-]+
    """,
    re.VERBOSE,
)
# The cause of a failed evaluation follows this. A user's function can put any text there.
_FAILED_EVALUATION: Final = re.compile(r"Error (?:computing|processing(?! expression:)) .*?: ", re.DOTALL)
# A plan has SQL's quoting, and its steps are in brackets. A word before a parenthesis is a function.
_PLAN_PART: Final = re.compile(r"'[^']*'|`[^`]*`|\[ [A-Z_ -]+ \]|\btopic \S+|\w++\(|(?P<word>\w+)")
# The fields of a syntax node that hold names, and the keys of a statement's JSON that hold sentences.
_NAME_FIELDS: Final = ("name", "full_name", "new_name", "alias", "schema", "source", "view", "columns")
_SENTENCE_KEYS: Final = frozenset({"message", "problem", "fault", "detached", "queryWarnings", "errorMessage"})
_PLAN_KEY: Final = "executionPlan"
# A sink's problem quotes its target's errors. `SinkStatus` formats the names in its own sentences.
_KINDS_WITH_FOREIGN_SENTENCES: Final = ("sinks", "sink")


@final
class ShownNames:
    """`catalog` must return only what the user may see. `written` is the text of the `statements`."""

    def __init__(self, catalog: Callable[[], Catalog], statements: Sequence[Node], written: str) -> None:
        self._catalog, self._statements, self._written = catalog, statements, written

    def in_text(self, text: str, causes: Sequence[str] = ()) -> str:
        """`causes` are parts of the text that stay as they are."""
        evaluation = _FAILED_EVALUATION.search(text)
        end = len(text) if evaluation is None else evaluation.end()
        parts = [part for part in _PART.finditer(text, 0, end) if unfolded(_word_of(part)) != _word_of(part)]
        if not parts:
            return text
        names = self._names(map(_word_of, parts))
        kept = _positions_of([*causes, *filter(_needs_quotes, names)], text)

        def replacement(part: re.Match[str]) -> str:
            word = _word_of(part)
            if part.end() - 1 in kept or not names.issuperset(word.split(".")) or unfolded(word) == word or self._is_written(word):
                return part[0]
            # Backquotes keep the case, so `orders` would be another name.
            return sql_relation(word) if part["backquoted"] else (part["noun"] or "") + unfolded(word)

        return _PART.sub(replacement, text[:end]) + text[end:]

    def in_error(self, error: SqlError) -> None:
        causes = list(_foreign_texts(error))
        error.message = self.in_text(error.message, causes)
        error.hint = error.hint and self.in_text(error.hint, causes)

    def in_entity(self, value: Any, *, is_sentence: bool = False) -> Any:
        """Our own clients put the other values of a statement's JSON into statements, so those keep the stored names."""
        if isinstance(value, dict):
            if value.get("@type") in _KINDS_WITH_FOREIGN_SENTENCES:
                return value
            shown = {key: self.in_entity(member, is_sentence=key in _SENTENCE_KEYS) for key, member in value.items()}
            return shown | {_PLAN_KEY: self._in_plan(value)} if value.get(_PLAN_KEY) else shown
        if isinstance(value, list):
            return [self.in_entity(item, is_sentence=is_sentence) for item in value]
        return self.in_text(value) if is_sentence and isinstance(value, str) else value

    def _in_plan(self, query: Mapping[str, Any]) -> str:
        """The aliases of a running query are only in its own statement."""
        plan: str = query[_PLAN_KEY]
        written = {word.upper() for word in _plan_words(query["statementText"]) if word != word.upper()}
        names = self._names([*query["sources"], *filter(None, query["sinks"]), *_plan_words(plan)]) | (written - RESERVED)
        kept = _positions_of(filter(_needs_quotes, names), plan)
        return _PLAN_PART.sub(lambda part: unfolded(part[0]) if part["word"] in names and part.start() not in kept else part[0], plan)

    def _names(self, words: Iterable[str]) -> set[str]:
        """The names of the statement, and those of the relations that it or one of the words names."""
        names = {part for name in {*self._in_statement, *words} for part in self._catalog_names(name)}
        return names | {part for name in self._in_statement for part in name.split(".")}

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
                if column.standard_name != column.name or _needs_quotes(column.name):
                    yield column.name
                structs = (inner for inner in nested_types(column.type) if isinstance(inner, StructType))
                yield from (field.name for struct in structs for field in struct.fields if struct.key_of(field.name) != field.name)
        if name in catalog.plain_views:
            yield from (column.name for column in catalog.plain_views[name].columns)

    def _is_written(self, word: str) -> bool:
        return word in self._written and re.search(rf"(?<![\w`]){re.escape(word)}\b", self._written) is not None


def _names_a_connector(statement: Node) -> bool:
    """Connect's names are case-sensitive, so they are shown as they are."""
    return isinstance(statement, CreateConnector | DropConnector) or (isinstance(statement, Describe) and statement.what == "CONNECTOR")


def _with_inputs(name: str, catalog: Catalog) -> list[Source]:
    names = [name]
    for known in names:
        for query in (*catalog.writers(known), *filter(None, [catalog.materializing(known)])):
            names += [source for source in query.sources if source not in names]
    return [catalog.sources[known] for known in names if known in catalog.sources]


def _foreign_texts(error: BaseException) -> Iterator[str]:
    """Yield the texts of the error's causes, which are those of values, libraries and other services."""
    if (cause := error.__cause__) is not None:
        if not isinstance(cause, SqlError):
            yield str(cause)
        yield from _foreign_texts(cause)


def _needs_quotes(name: str) -> bool:
    return re.fullmatch(r"\w*", name) is None


def _positions_of(parts: Iterable[str], text: str) -> set[int]:
    return {position for part in parts if part for found in re.finditer(re.escape(part), text) for position in range(*found.span())}


def _plan_words(text: str) -> list[str]:
    return list(filter(None, _PLAN_PART.findall(text)))


def _word_of(part: re.Match[str]) -> str:
    return part["named"] or part["backquoted"] or part["bare"] or ""
