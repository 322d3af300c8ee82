"""Every guarantee in the docs names a test that exists."""

import re
from pathlib import Path

import pytest

from tests import searches

PROJECT = Path(__file__).resolve().parents[2]
GUARANTEES = (PROJECT / "docs" / "guarantees.md").read_text(encoding="utf-8")
TESTING = (PROJECT / "docs" / "internals" / "testing.md").read_text(encoding="utf-8")
TEST_ID = re.compile(r"(tests/[\w/]+\.py)::(\w+)")


def test_every_named_test_exists():
    named = TEST_ID.findall(GUARANTEES + TESTING)

    def exists(path, name):
        definition = rf"^(?:(?:def|class|async def) {name}\b|{name} = \w+\.TestCase)"
        return (PROJECT / path).is_file() and re.search(definition, (PROJECT / path).read_text(), re.MULTILINE)

    assert len(named) > 50
    assert [(path, name) for path, name in named if not exists(path, name)] == []


@pytest.mark.parametrize("page", [GUARANTEES, TESTING], ids=["guarantees", "testing"])
def test_every_named_file_exists(page):
    assert [name for name in re.findall(r"`((?:src|tests|docs)/[\w/.]+)`", page) if not (PROJECT / name).exists()] == []


def test_every_guarantee_has_a_test():
    guarantees = re.split(r"^- ", GUARANTEES.partition("## What is not guaranteed")[0], flags=re.MULTILINE)[1:]

    assert len(guarantees) > 20
    assert [guarantee.splitlines()[0] for guarantee in guarantees if not TEST_ID.search(guarantee)] == []


def test_every_command_has_a_make_target_or_a_test_path():
    table = TESTING.partition("## Commands")[2].partition("\n## ")[0]
    commands = [[word for word in command.split() if "=" not in word] for command in re.findall(r"^\| `([^`]+)` \|", table, re.MULTILINE)]
    targets = set(re.findall(r"^([a-z-]+):", (PROJECT / "Makefile").read_text(), re.MULTILINE)) | searches.BY_NAME.keys()

    assert commands
    for program, argument in commands:
        assert argument in targets if program == "make" else program == "pytest" and (PROJECT / argument).exists()
