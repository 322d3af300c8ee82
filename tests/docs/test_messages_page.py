"""Every message that docs/reference/messages.md quotes still exists in the source.

A message is a code span in a table's first column. Messages are assembled at run time, so the test checks only that each fixed part appears
somewhere in the source, outside comment lines.
"""

import re
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
# An ellipsis, a format specifier, a word in capitals, or a number.
PLACEHOLDER = re.compile(r"\.\.\.|%[sdr]|\b[A-Z][A-Z_]*\b|\b\d+\b")
# The name of a setting or file often comes from a constant, so it is a separate part.
DOTTED_NAME = re.compile(r"(\w*(?:\.\w+)+)")
FIRST_CELL = re.compile(r"^\|(.*?)(?<!\\)\|", re.MULTILINE)
COMMENT_LINE = re.compile(r"\n *#.*")
BREAK_IN_STRING = re.compile(r"""["']\n *f?["']""")
CODE = """\
# the disk is slow
FILE = "meta.properties"
text = (
    f"{directory} has no {FILE}: format "
    "it first"
)
"""


def quoted_messages(page):
    return [message for cell in FIRST_CELL.findall(page) for message in re.findall(r"`([^`]+)`", cell)]


def searchable_source(folder):
    """The folder's Python code without comment lines, and with strings that span several lines joined."""
    code = "".join("\n" + path.read_text(encoding="utf-8") for path in sorted(folder.rglob("*.py")))
    return BREAK_IN_STRING.sub("", COMMENT_LINE.sub("", code))


def missing_parts(message, source):
    """The fixed parts of a message that the source lacks. An error code such as NOT_COORDINATOR is one fixed part."""
    parts = [message]
    if not message.isidentifier():
        parts = [part.strip(" .,:;=/()'\"") for fixed in PLACEHOLDER.split(message) for part in DOTTED_NAME.split(fixed)]
    return [part for part in parts if part not in source]


def test_quoted_messages_are_in_the_source():
    messages = quoted_messages((PROJECT / "docs/reference/messages.md").read_text(encoding="utf-8"))
    source = searchable_source(PROJECT / "src/odradek")

    missing = [part for message in messages for part in missing_parts(message, source)]

    assert messages
    assert missing == [], "correct the row, or write ... for a part that varies"


def test_only_the_first_column_has_messages():
    page = "Read `reason`.\n\n| Message | Action |\n|---|---|\n| `zone is down`, `... broke` | Read `reason` |\n"

    assert quoted_messages(page) == ["zone is down", "... broke"]


@pytest.mark.parametrize(
    ("message", "missing"),
    [
        ("DIR has no meta.properties: format it first", []),
        ("DIR has no ...: erase it first", ["erase it first"]),
        ("DIR has no old.properties", ["old.properties"]),
        ("the disk is slow", ["the disk is slow"]),
        ("REMOVED_CODE", ["REMOVED_CODE"]),
    ],
)
def test_every_fixed_part_must_be_in_the_source(message, missing, tmp_path):
    (tmp_path / "module.py").write_text(CODE)

    assert missing_parts(message, searchable_source(tmp_path)) == missing
