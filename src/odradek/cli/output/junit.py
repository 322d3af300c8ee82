"""Writes JUnit XML reports for CI systems."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

from odradek.cli.problems import CommandFailed

# XML does not allow these characters, even escaped.
_FORBIDDEN: Final = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


@dataclass(frozen=True, slots=True)
class TestCase:
    """One check. It passed if `problems` is empty."""

    # Prevents pytest from collecting this class.
    __test__ = False

    name: str
    class_name: str
    problems: Sequence[str] = ()


def write_junit(path: Path, suite: str, cases: Sequence[TestCase]) -> None:
    """Write the report.

    Raises:
        CommandFailed: the file cannot be written.
    """
    failed = sum(bool(case.problems) for case in cases)
    root = ElementTree.Element("testsuite", name=suite, tests=str(len(cases)), failures=str(failed), errors="0", skipped="0")
    for case in cases:
        element = ElementTree.SubElement(root, "testcase", name=_clean(case.name), classname=_clean(case.class_name))
        if case.problems:
            failure = ElementTree.SubElement(element, "failure", message=_clean(case.problems[0]))
            failure.text = _clean("\n".join(case.problems))
    try:
        ElementTree.ElementTree(root).write(path, encoding="utf-8", xml_declaration=True)
    except OSError as error:
        raise CommandFailed(f"{path} cannot be written: {error.strerror}") from error


def _clean(text: str) -> str:
    return _FORBIDDEN.sub("\ufffd", text)
