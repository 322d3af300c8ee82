"""Decides which scripts may appear in a URL or a command line, both of which end up in a history.

Only the listed kinds of statement may, so a new kind and a text that does not parse count as secret.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.errors import OdradekError
from odradek.config.redaction import is_secret, redacted_text
from odradek.console.http.fields import Fields
from odradek.console.pages.sql_secrets import syntax_nodes
from odradek.sql.language.dialect import DIALECT_SETTING, TIME_ZONE_SETTING, Dialect
from odradek.sql.language.syntax import statements as syntax
from odradek.sql.language.syntax.expressions import ColumnRef, Dereference, Literal
from odradek.sql.language.syntax.parser import parse
from odradek.sql.language.syntax.queries import FieldText
from odradek.sql.language.syntax.tokens import scan

SHARED_CHARACTERS_MAX: Final = 4_000
_CHOICES: Final = ("dialect", "zone", "show", "x", "y", "split")
_SHAREABLE_PROPERTIES: Final = ("auto.offset.reset", TIME_ZONE_SETTING)
_SHAREABLE_KINDS: Final = (
    *(syntax.QueryStatement, syntax.Print, syntax.Show, syntax.Describe, syntax.RefreshView, syntax.InsertSelect),
    *(syntax.CreateSource, syntax.CreateAsSelect, syntax.CreateView, syntax.CreatePlainView, syntax.CreateIndex, syntax.CreateType),
    *(syntax.AlterSource, syntax.AlterSkips, syntax.RenameView, syntax.TransferOwner, syntax.ControlQuery, syntax.ControlSink),
    *(syntax.DropSource, syntax.DropDatabaseSource, syntax.DropSink, syntax.DropConnector, syntax.DropIndex, syntax.DropType),
)


def shared_parameters(script: str, choices: Fields) -> dict[str, str]:
    """The parameters of the editor's URL for a script, or none if it is not shareable."""
    dialect = Dialect.of({DIALECT_SETTING: choices.text("dialect")})
    if not is_shareable(script, dialect):
        return {}
    return {"q": without_comments(script, dialect)} | {name: choices.exact(name) for name in _CHOICES}


def is_shareable(script: str, dialect: Dialect) -> bool:
    """Whether a script is short and has no secret outside its comments."""
    if len(script) > SHARED_CHARACTERS_MAX:
        return False
    try:
        statements = parse(without_comments(script, dialect), dialect=dialect)
    except OdradekError:
        return False
    return not any(map(_may_have_secret, statements))


def without_comments(script: str, dialect: Dialect) -> str:
    """A comment can hold any text, such as a disabled CREATE SINK."""
    pieces: list[str] = []
    copied = 0
    for token in scan(script, is_standard=dialect.is_standard):
        if token.kind == "comment":
            pieces.append(script[copied : token.start])
            copied = token.start + len(token.text)
    return " ".join([*pieces, script[copied:]]).strip()


def _may_have_secret(statement: syntax.Statement) -> bool:
    if isinstance(statement, syntax.Explain):
        return statement.statement is not None and _may_have_secret(statement.statement)
    if isinstance(statement, syntax.SetProperty):
        return statement.name not in _SHAREABLE_PROPERTIES
    if not isinstance(statement, _SHAREABLE_KINDS):
        return True
    nodes = list(syntax_nodes([statement]))
    # A webhook's URL is its credential, so a URL counts even without a password.
    if any("://" in text or redacted_text(text) != text for text in nodes if isinstance(text, str)):
        return True
    names = [node.name for node in nodes if isinstance(node, ColumnRef | Dereference | FieldText)]
    names += [name for node in nodes if isinstance(node, Mapping) for name in node]
    return any(map(is_secret, names)) and any(isinstance(node, Literal) for node in nodes)
