"""Runs test scripts: statements and assertions, divided into tests by `--@test:` comments."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from odradek.base.utf8 import read_utf8
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.shown_names import ShownNames
from odradek.sql.language.dialect import DIALECT_SETTING, Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import StatementText, split_statements
from odradek.sql.language.syntax.statements import AssertRows, AssertSource, AssertValues, RunScript
from odradek.sql.language.syntax.tokens import Token, scan
from odradek.sql.testing.assertions import AssertionFailed, Assertions
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams import StreamsError

_MAX_SCRIPT_DEPTH: Final = 16
# A result that cannot be serialized stops a query on a server, so it must fail a test too.
_SERVER_DEFAULTS: Final = {"ksql.fail.on.production.error": "true"}


class _IncludedError(SqlError):
    """A statement failed in a file that RUN SCRIPT included."""


@dataclass
class ScriptTest:
    name: str
    statements: list[StatementText] = field(default_factory=list)
    expects_error: bool = False
    expected_message: str = ""
    # The index of the first statement that may raise the expected error. The statements before the directive must succeed.
    expected_from: int = 0


class Outcome(NamedTuple):
    """`failure` is None if the test passed. `line` is that of the statement that failed."""

    name: str
    failure: str | None = None
    line: int = 0


def split_tests(text: str, default_name: str, *, is_standard: bool = False) -> list[ScriptTest]:
    """Statements before the first `--@test:` form a test named `default_name`. Raises SqlError."""
    tests = [ScriptTest(default_name)]
    for piece in split_statements(text, is_standard=is_standard):
        for directive in piece.directives:
            kind, _, value = (part.strip() for part in directive.partition(":"))
            if not tests[-1].expects_error:
                tests[-1].expected_from = len(tests[-1].statements)
            if kind.lower() == "test":
                tests.append(ScriptTest(value))
            elif kind.lower() == "expected.error":
                tests[-1].expects_error = True
            elif kind.lower() == "expected.message":
                tests[-1].expects_error, tests[-1].expected_message = True, value
            else:
                raise SqlError(
                    f"Unknown directive --@{kind} before line {piece.line}.", hint="Use --@test, --@expected.error or --@expected.message."
                )
        tests[-1].statements.append(piece)
    _check_directives_are_used(text, is_standard=is_standard)
    return [test for test in tests if test.statements or test.expects_error]


def _check_directives_are_used(text: str, *, is_standard: bool) -> None:
    """Reject a directive inside a statement, and an expectation at the end of the script. Ignoring either would let a test pass."""
    is_inside = False
    pending: Token | None = None
    for token in scan(text, is_standard=is_standard):
        if token.kind == "comment":
            if is_inside and token.text.lower().startswith(("--@test", "--@expected")):
                raise SqlError(f"The directive in line {token.position.line} is inside a statement.", hint="End the statement with ;.")
            if token.text.lower().startswith("--@expected"):
                pending = token
        elif token.kind != "end":
            is_inside = token.key != ";"
            pending = None if is_inside else pending
    if pending is not None:
        raise SqlError(f"No statement follows the directive in line {pending.position.line}.")


def run_file(path: Path, functions: Functions | None = None, now_ms: int = 0, dialect: str = "standard") -> Iterator[Outcome]:
    """Run each test of a file in an engine of its own. Raises OSError, UnicodeError and SqlError if the file cannot be read."""
    text = read_utf8(path)
    settings = {**_SERVER_DEFAULTS, DIALECT_SETTING: dialect}
    is_standard = Dialect.of(settings).is_standard
    for test in split_tests(text, path.stem, is_standard=is_standard):
        # ksqlDB's own scripts expect a query to see only later records.
        yield run_test(test, text, MemoryEngine(settings, functions, now_ms, reads_existing=is_standard), path.parent)


def run_test(test: ScriptTest, text: str, engine: MemoryEngine, folder: Path) -> Outcome:
    execute = _executor(engine, Assertions(engine))
    for index, piece in enumerate(test.statements):
        try:
            execute(piece, folder, 0)
        except (SqlError, StreamsError) as error:
            is_expected = test.expects_error and index >= test.expected_from
            if is_expected and _matches(error, test.expected_message):
                return Outcome(test.name)
            if isinstance(error, SqlError) and engine.functions.dialect.is_standard:
                ShownNames(lambda: engine.catalog, (), piece.text).in_error(error)
            failure = error.render(text) if isinstance(error, SqlError) else str(error)
            if is_expected:
                failure = f'Expected an error with the message "{test.expected_message}", but got: {failure}'
            logged = [f"processing log: {': '.join((each.message, *each.causes))}" for each in engine.failures[-3:]]
            return Outcome(test.name, "\n".join([failure, *logged]), piece.line)
    if test.expects_error:
        expected = f' with the message "{test.expected_message}"' if test.expected_message else ""
        line = test.statements[-1].line if test.statements else 0
        return Outcome(test.name, f"Expected an error{expected}, but every statement succeeded.", line)
    return Outcome(test.name)


def _matches(error: BaseException, message: str) -> bool:
    """Compare the original error, because the error of RUN SCRIPT also quotes the statement."""
    while isinstance(error, _IncludedError) and error.__cause__ is not None:
        error = error.__cause__
    return message in str(error) if message else not isinstance(error, AssertionFailed)


def _executor(engine: MemoryEngine, assertions: Assertions) -> Callable[[StatementText, Path, int], None]:
    def execute(piece: StatementText, folder: Path, depth: int) -> None:
        statement = engine.parse(piece)
        if isinstance(statement, AssertValues):
            assertions.check_values(statement)
        elif isinstance(statement, AssertRows):
            assertions.check_rows(statement)
        elif isinstance(statement, AssertSource):
            assertions.check_source(statement.source)
        elif isinstance(statement, RunScript):
            path = folder / statement.path
            if depth >= _MAX_SCRIPT_DEPTH:
                raise SqlError(f"RUN SCRIPT is nested more than {_MAX_SCRIPT_DEPTH} levels deep.")
            try:
                included = read_utf8(path)
            except (OSError, UnicodeError) as error:
                raise SqlError(f"Could not read {path}: {error}", statement.position) from None
            for inner in split_statements(included, is_standard=Dialect.of(engine.settings).is_standard):
                try:
                    execute(inner, path.parent, depth + 1)
                except SqlError as error:
                    raise _IncludedError(f"{path}:{inner.line}: {error.render(included)}") from error
        else:
            engine.execute(statement)

    return execute
