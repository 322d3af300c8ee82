"""Checks the URL and the properties of CREATE SINK, and separates its secrets from what is stored. A replay needs none of this."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from odradek.base.errors import SettingError
from odradek.changes.sink_config import SECRET_NAMES, SinkTarget, sink_target
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.secrets import SECRET_REFERENCE
from odradek.sql.language.syntax.statements import CreateSink
from odradek.sql.language.types.sql_types import STRING

_NAMING_PROPERTIES: Final = ("TABLE_NAME", "TABLE_PREFIX")
_PROPERTIES: Final = frozenset({*SECRET_NAMES, *_NAMING_PROPERTIES, "TAKE_OVER", "CONNECTOR_PREFIX", "CHECK_ONLY"})
_NAME_CHARACTERS_MAX: Final = 255


def target_of(statement: CreateSink) -> SinkTarget:
    """Raises SqlError."""
    secrets = {}
    for name in SECRET_NAMES:
        if (literal := statement.properties.get(name)) is None:
            continue
        if not isinstance(literal.value, str):
            raise SqlError(f"{name} must be a string in single quotes.")
        secrets[name] = literal.value
    try:
        return sink_target(statement.url, secrets)
    except SettingError as error:
        raise SqlError(str(error)) from None


def is_check_only(statement: CreateSink) -> bool:
    return WithClause(statement.properties, _PROPERTIES).choice("CHECK_ONLY", ("TRUE", "FALSE")) == "TRUE"


def stored_sink(statement: CreateSink) -> CreateSink:
    """The statement without its secrets, in one spelling. A reference to a secret stays. Raises SqlError."""
    clause, target = WithClause(statement.properties, _PROPERTIES), target_of(statement)
    is_check_only(statement)
    options = {name: secret for name, secret in target.named_secrets.items() if SECRET_REFERENCE.fullmatch(secret)}
    for name in _NAMING_PROPERTIES:
        if (text := clause.text(name)) is None:
            continue
        if not text.isprintable() or text != text.strip() or not 0 < len(text) <= _NAME_CHARACTERS_MAX or "${" in text:
            raise clause.error(name, f"{name} needs 1 to {_NAME_CHARACTERS_MAX} printable characters, without outer spaces or variables.")
        if target.name:
            raise clause.error(name, f"The name of the copy is set twice: in the URL, and as {name}.")
        options[name] = text
    if (prefix := clause.text("CONNECTOR_PREFIX")) is not None:
        if not re.fullmatch(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,63}", prefix):
            message = "CONNECTOR_PREFIX can have up to 64 letters, digits, dots, - and _, and starts with a letter or digit."
            raise clause.error("CONNECTOR_PREFIX", message)
        options["CONNECTOR_PREFIX"] = prefix
    if clause.choice("TAKE_OVER", ("TRUE", "FALSE")) == "TRUE":
        options["TAKE_OVER"] = "true"
    properties = {name: Literal(text, STRING) for name, text in options.items()}
    return replace(statement, relation=replace(statement.relation, written=""), url=target.shown, properties=properties, text="")
