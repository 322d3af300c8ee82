"""Every command that a page or a message quotes exists, with its options."""

import ast
from pathlib import Path

import pytest

from tests.docs.quoted_commands import commands_in, problem_of, strings_of

PROJECT = Path(__file__).resolve().parents[2]
PAGES = ("*.md", "docs/**/*.md", "examples/*/*.md", "deploy/**/*.md", "deploy/**/*.y*ml", "deploy/**/*.txt", "src/odradek/**/*.html")
# These follow `odradek` in the names of threads, locks and files.
NAMES = (
    "authority ", "client", "handler", "handler VALUE", "last flush", "node ", "slot VALUE",
    "sql catalog", "sql query", "sql user", "streams worker",
)  # fmt: skip


def page_texts():
    for pattern in PAGES:
        for path in PROJECT.glob(pattern):
            yield path, path.read_text(encoding="utf-8")


def is_name(text):
    return text.removeprefix("odradek ") in NAMES


def message_texts():
    for path in PROJECT.glob("src/odradek/**/*.py"):
        source = path.read_text(encoding="utf-8")
        if "odradek " in source:
            yield from ((path, text) for text in strings_of(ast.parse(source)) if "odradek" in text and not is_name(text))


@pytest.mark.parametrize("texts", [page_texts, message_texts])
def test_quoted_commands_are_valid(texts):
    quotes = {(path, command) for path, text in texts() for command in commands_in(text)}
    problems = [f"{path.relative_to(PROJECT)}: `odradek {command}`: {why}" for path, command in quotes if (why := problem_of(command))]

    assert len(quotes) > 300
    assert not problems, "\n".join(sorted(problems))


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("see `odradek connect show NAME`", "no command show"),
        ("run `odradek topic list\n--everything`", "unrecognized: --everything"),
        ("    $ odradek version extra | cat", "unrecognized: extra"),
        ("<code>odradek topic describe {{ name }} -o xml</code>", "invalid choice"),
        ("to see why: odradek topic explain {name}, and retry", "no command explain"),
        ("`odradek kafka-topics --lits`", "not a recognized option"),
    ],
)
def test_wrong_quote_is_found(text, problem):
    (command,) = commands_in(text)

    assert problem in problem_of(command)
