"""A line as it stands in `--help` and in the docs, run in this process: `odradek` with files, pipes and variables, as a shell would."""

from __future__ import annotations

import io
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from odradek.cli.main import main

_VARIABLE = re.compile(r"([A-Z_]+)=(.*)")


@dataclass(frozen=True, slots=True)
class Ran:
    """What a line has printed; the exit code is that of its last command."""

    code: int
    out: str
    err: str


@dataclass(frozen=True, slots=True)
class Command:
    """What stands behind `odradek`, and around it."""

    words: list[str]
    environment: dict[str, str]
    source: str | None
    target: str | None


def run_line(line: str, given: bytes = b"") -> Ran:
    """Run the commands of a line one after the other. `given` is what is typed."""
    errors = io.StringIO()
    code, flowing = 0, given
    for command in commands_of(line):
        code, flowing = _run(command, flowing, errors)
    return Ran(code, flowing.decode(), errors.getvalue())


def output_of(*words: str) -> str:
    """The output of one command, which must succeed. A new process would spend half a second of CPU time on imports."""
    errors = io.StringIO()
    code, printed = _run(Command(list(words), {}, None, None), b"", errors)
    assert code == 0, f"odradek {' '.join(words)}: {errors.getvalue()}"
    return printed.decode()


def commands_of(line: str) -> Iterator[Command]:
    """The commands between two `|`."""
    for words in _parts(line):
        environment: dict[str, str] = {}
        while variable := _VARIABLE.fullmatch(words[0]):
            environment[variable[1]] = variable[2]
            words = words[1:]
        files = {}
        for mark in "<>":
            if mark in words:
                at = words.index(mark)
                files[mark] = words[at + 1]
                words = words[:at] + words[at + 2 :]
        assert words[0] == "odradek", f"{words[0]} is no command of ours"
        yield Command(words[1:], environment, files.get("<"), files.get(">"))


def _parts(line: str) -> Iterator[list[str]]:
    # Of a shell's marks these alone stand in our examples. What is in quotes keeps its own.
    lexer = shlex.shlex(line, posix=True, punctuation_chars="|<>")
    lexer.whitespace_split = True
    lexer.commenters = ""
    command: list[str] = []
    for word in lexer:
        if word == "|":
            yield command
            command = []
        else:
            command.append(word)
    yield command


def _run(command: Command, given: bytes, errors: io.StringIO) -> tuple[int, bytes]:
    if command.source is not None:
        given = Path(command.source).read_bytes()
    printed = io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True)
    with _standard_input(given), patch.dict(os.environ, command.environment), redirect_stdout(printed), redirect_stderr(errors):
        code = main(command.words)
    printed.flush()
    written = printed.buffer.getvalue()
    if command.target is not None:
        Path(command.target).write_bytes(written)
        return code, b""
    return code, written


@contextmanager
def _standard_input(data: bytes) -> Iterator[None]:
    with patch("sys.stdin", io.TextIOWrapper(io.BytesIO(data), "utf-8")):
        yield
