"""Every guarantee in the docs has a test that exists."""

import re
from pathlib import Path

import pytest

from tests import required, searches

PROJECT = Path(__file__).resolve().parents[2]
GUARANTEES = (PROJECT / "docs" / "guarantees.md").read_text(encoding="utf-8")
TESTING = (PROJECT / "docs" / "internals" / "testing.md").read_text(encoding="utf-8")


def listed_guarantees():
    """The text of each guarantee, on one line and without its links and emphasis."""
    page = GUARANTEES.partition("## What is not guaranteed")[0]
    page = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", page).replace("**", "")
    return [" ".join(item.split()) for item in re.split(r"^- ", page, flags=re.MULTILINE)[1:]]


def is_defined(citation):
    path, _, name = citation.partition("[")[0].partition("::")
    if not (PROJECT / path).is_file():
        return False
    name = name.partition("::")[0]
    definition = rf"^(?:(?:def|class|async def) {name}\b|{name} = \w+\.TestCase)"
    return not name or re.search(definition, (PROJECT / path).read_text(), re.MULTILINE) is not None


def test_every_cited_test_and_its_page_exist():
    assert [citation for citation in required.citations() if not is_defined(citation)] == []
    assert [page for page in required.TESTS_BY_PAGE if not (PROJECT / page).is_file()] == []


@pytest.mark.parametrize("page", [GUARANTEES, TESTING], ids=["guarantees", "testing"])
def test_every_named_file_exists(page):
    assert [name for name in re.findall(r"`((?:src|tests|docs)/[\w/.]+)`", page) if not (PROJECT / name).exists()] == []


def test_every_guarantee_has_a_test():
    """Add a new or reworded guarantee to `tests/required_tests.toml`."""
    guarantees = listed_guarantees()
    tested = tuple(first_words for first_words, tests in required.TESTS_BY_GUARANTEE.items() if tests)

    assert len(guarantees) > 20
    assert [guarantee for guarantee in guarantees if not guarantee.startswith(tested)] == []


def test_every_entry_of_the_table_names_one_guarantee():
    guarantees = listed_guarantees()
    counts = {words: sum(guarantee.startswith(words) for guarantee in guarantees) for words in required.TESTS_BY_GUARANTEE}

    assert {words: count for words, count in counts.items() if count != 1} == {}


def test_every_command_has_a_make_target_or_a_test_path():
    table = TESTING.partition("## Commands")[2].partition("\n## ")[0]
    commands = [[word for word in command.split() if "=" not in word] for command in re.findall(r"^\| `([^`]+)` \|", table, re.MULTILINE)]
    targets = set(re.findall(r"^([a-z-]+):", (PROJECT / "Makefile").read_text(), re.MULTILINE)) | searches.BY_NAME.keys()

    assert commands
    for program, argument in commands:
        assert argument in targets if program == "make" else program == "pytest" and (PROJECT / argument).exists()
