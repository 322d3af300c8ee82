"""The interactive prompt, with history, completion, highlighting and multi-line editing."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from prompt_toolkit import PromptSession
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.formatted_text import StyleAndTextTuples
from prompt_toolkit.history import FileHistory, History, InMemoryHistory
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.lexers import Lexer
from prompt_toolkit.shortcuts import clear

from odradek.sql.client.connection import Connection
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.language.syntax.tokens import ends_with_semicolon
from odradek.sql.shell.runner import ScriptFailed, ScriptRunner

HELP: Final = """\
A statement ends with a semicolon. Tab completes names, Ctrl-R searches the history, and Ctrl-C stops a query.

  SHOW TOPICS;   SHOW STREAMS;   SHOW TABLES;   SHOW VIEWS;   SHOW QUERIES;   SHOW FUNCTIONS;   DESCRIBE name;
  SELECT * FROM orders LIMIT 10;          read any topic, stream or table
  SELECT * FROM orders EMIT CHANGES;      follow a stream, table or view
  CREATE MATERIALIZED VIEW name AS ...;   keep the result of a SELECT up to date
  RUN SCRIPT 'file.sql';

Commands without a semicolon: help, output json|table, history, clear, exit"""
_KEYWORD_TEXT: Final = """
ADVANCE ALL ALTER AND ARRAY AS ASSERT BEGINNING BETWEEN BIGINT BOOLEAN BY BYTES CASE CAST CHANGES CONNECTOR CONNECTORS CREATE DATE DAYS
DECIMAL DEFINE DELETE DESC DESCRIBE DISTINCT DOUBLE DROP ELSE EMIT END EXISTS EXPLAIN EXTENDED FALSE FINAL FROM FULL FUNCTION FUNCTIONS
GRACE GROUP HAVING HOPPING HOURS IF IN INNER INSERT INT INTO IS JOIN KAFKA_TOPIC KEY KEY_FORMAT LEFT LIKE LIMIT MAP MINUTES NOT NULL
OFFSET ON OR ORDER PARTITION PARTITIONS PAUSE PERIOD PRIMARY PRINT PROPERTIES QUERIES REPLACE RESUME RETENTION RIGHT ROWTIME RUN SCRIPT
SECONDS SELECT SESSION SET SHOW SINK SIZE SOURCE STREAM STREAMS STRING STRUCT TABLE TABLES TERMINATE THEN TIME TIMESTAMP TOPIC TOPICS TRUE
TUMBLING TYPE TYPES UNION UNSET VALUES VALUE_FORMAT VARIABLES WHEN WHERE WINDOW WINDOWEND WINDOWSTART WITH WITHIN
ENVELOPE MATERIALIZED REFRESH ROWWEIGHT SINKS VIEW VIEWS
"""
_KEYWORDS: Final = frozenset(_KEYWORD_TEXT.split())
_COMMAND: Final = re.compile(r"\s*(help|exit|quit|\\q|clear|history|output(?:\s+(?:json|table|tabular))?)\s*;?\s*", re.IGNORECASE)
_PIECE: Final = re.compile(r"(?P<comment>--[^\n]*|/\*.*?(?:\*/|\Z))|(?P<string>'[^']*'?)|(?P<number>\d[\d.]*)|`[^`]*`?|\w+|.", re.DOTALL)
_STYLES: Final = {"comment": "fg:ansibrightblack", "string": "fg:ansigreen", "number": "fg:ansicyan"}
_SECRET: Final = re.compile(
    r"passw|secret|token|jaas|credential|user\.info|private.key|://\S*@|\bDEFINE\b|\bCREATE\b.*\b(?:CONNECTOR\b|SINK\b.*://)",
    re.IGNORECASE | re.DOTALL,
)


def run_prompt(runner: ScriptRunner, history_file: Path | None) -> None:
    """Read and run statements until `exit` or Ctrl-D."""
    names, history = Names(runner.connection), _history(history_file)
    session: PromptSession[str] = PromptSession(
        "sql> ",
        multiline=True,
        prompt_continuation="   > ",
        history=history,
        completer=names,
        complete_while_typing=False,
        lexer=_Highlighter(),
        key_bindings=_bindings(),
    )
    while True:
        try:
            text = session.prompt()
            if (command := _COMMAND.fullmatch(text)) is None:
                names.forget()
                runner.run(text)
            elif not _run_command(command[1].lower().split(), runner, history):
                return
        except EOFError:
            return
        except KeyboardInterrupt:
            print(file=sys.stderr)
        except ScriptFailed as error:
            print(f"error: {error}", file=sys.stderr)


def _run_command(words: list[str], runner: ScriptRunner, history: History) -> bool:
    """Return whether the shell continues."""
    match words:
        case ["help"]:
            print(HELP)
        case ["clear"]:
            clear()
        case ["history"]:
            print("\n".join(history.get_strings()))
        case ["output", *chosen]:
            runner.output = runner.output if not chosen else "json" if chosen == ["json"] else "table"
            print(f"output: {runner.output}")
        case _:
            return False
    return True


def _bindings() -> KeyBindings:
    bindings = KeyBindings()

    @bindings.add("enter")
    def _(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        if not buffer.text.strip() or _COMMAND.fullmatch(buffer.text) or ends_with_semicolon(buffer.text):
            buffer.validate_and_handle()
        else:
            buffer.newline()

    return bindings


class _PrivateHistory(FileHistory):
    def store_string(self, string: str) -> None:
        """A statement that may contain a secret is not saved. Connector properties and variables can have any name."""
        if not _SECRET.search(string):
            with suppress(OSError):
                super().store_string(string)


def _history(path: Path | None) -> History:
    if path is not None:
        with suppress(OSError):
            path.parent.mkdir(0o700, parents=True, exist_ok=True)
            path.touch(0o600)
            return _PrivateHistory(path)
    return InMemoryHistory()


@final
class Names(Completer):
    """Completes keywords and the names of sources, columns, topics, functions and queries. They are fetched at the first Tab."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._names: set[str] | None = None

    def forget(self) -> None:
        self._names = None

    def _fetch(self) -> set[str]:
        names = set(_KEYWORDS)
        for statement in ("SHOW TOPICS", "SHOW FUNCTIONS", "SHOW QUERIES", "DESCRIBE STREAMS", "DESCRIBE TABLES"):
            with suppress(SqlError):
                for row in self._connection.execute(statement):
                    if statement.startswith("DESCRIBE"):
                        names.update(map(quoted_if_needed, row[:2]))
                    else:
                        names.add(row[0] if row[0].isidentifier() else f"`{row[0]}`")
        return names

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterable[Completion]:
        self._names = self._names or self._fetch()
        word = re.split(r"[^\w`]", document.text_before_cursor)[-1]
        for name in sorted(self._names):
            if name.lstrip("`").upper().startswith(word.lstrip("`").upper()):
                yield Completion(name.lower() if word.islower() and name.isupper() and name[0] != "`" else name, -len(word))


@final
class _Highlighter(Lexer):
    def lex_document(self, document: Document) -> Callable[[int], StyleAndTextTuples]:
        lines: list[StyleAndTextTuples] = [[]]
        for piece in _PIECE.finditer(document.text):
            style = _STYLES.get(piece.lastgroup or "", "bold fg:ansiblue" if piece[0].upper() in _KEYWORDS else "")
            first, *rest = piece[0].split("\n")
            lines[-1].append((style, first))
            lines += ([(style, text)] for text in rest)
        return lambda number: lines[number] if number < len(lines) else []
