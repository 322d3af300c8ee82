"""Runs the text that a user typed or a file has."""

from __future__ import annotations

from pathlib import Path
from typing import Final, Protocol, final

from odradek.base.utf8 import read_utf8
from odradek.sql.client.connection import Connection
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.secrets import masked
from odradek.sql.language.syntax.statements import RunScript
from odradek.sql.language.syntax.tokens import scan, split_statements
from odradek.sql.shell.output import print_result, printable

_SCRIPT_DEPTH_MAX: Final = 16


class Progress(Protocol):
    def show(self, text: str) -> None: ...

    def clear(self) -> None: ...


class ScriptFailed(Exception):
    """The message is ready to print: it has the file and line, and underlines the token."""


@final
class ScriptRunner:
    """`output` is `table` or `json`."""

    def __init__(self, connection: Connection, output: str, progress: Progress | None = None) -> None:
        self.connection = connection
        self.output = output
        self.has_started_query = False
        self._progress = progress
        connection.backend.on_progress = None if progress is None else progress.show

    def run(self, text: str, name: str = "", depth: int = 0) -> None:
        """Run statements until one fails. Raises ScriptFailed."""
        for piece in split_statements(text, is_standard=self.connection.backend.is_standard):
            try:
                self._run_statement(piece.text, depth)
            except SqlError as error:
                line = piece.line + (error.position.line - 1 if error.position else 0)
                message = error.render(piece.text) if masked(piece.text) == piece.text else str(error)
                raise ScriptFailed((f"{name}:{line}: " if name else "") + printable(message)) from error
            finally:
                self._clear()

    def run_file(self, path: Path, depth: int = 0) -> None:
        if depth > _SCRIPT_DEPTH_MAX:
            raise ScriptFailed(f"{path}: RUN SCRIPT is nested more than {_SCRIPT_DEPTH_MAX} levels deep")
        try:
            text = read_utf8(path)
        except (OSError, UnicodeError) as error:
            raise ScriptFailed(f"{path} cannot be read: {getattr(error, 'strerror', None) or error}") from error
        self.run(text, str(path), depth)

    def _run_statement(self, text: str, depth: int) -> None:
        backend = self.connection.backend
        if next((token.text.upper() for token in scan(text) if token.kind != "comment"), "") == "RUN":
            statement = parse_statement(text, {name.upper(): value for name, value in backend.variables.items()}, script=True)
            assert isinstance(statement, RunScript)
            self.run_file(Path(statement.path), depth + 1)
            return
        with backend.execute(text) as result:
            self.has_started_query |= bool((result.entity or {}).get("commandStatus", {}).get("queryId"))
            print_result(result, self.output, self._clear)

    def _clear(self) -> None:
        if self._progress is not None:
            self._progress.clear()
