"""Writes docs/reference/licenses.md from the metadata of the installed dependencies: `python -m tools.generate_licenses [--check]`.

It fails if a license is unknown, or if an install without extras needs a library that is not permissively licensed.
"""

from __future__ import annotations

import argparse
import re
import sys
import tomllib
from collections.abc import Iterable, Mapping
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT: Final = Path(__file__).parent.parent
TARGET: Final = ROOT / "docs" / "reference" / "licenses.md"
PROJECT: Final = "odradek"
REQUIRED: Final = "every install"
# They combine other extras, or are only for working on Odradek.
OMITTED_EXTRAS: Final = ("all", "build", "test", "dev")
# The page describes one platform, so that it is the same wherever it is generated.
PLATFORM: Final = {
    "sys_platform": "linux",
    "platform_system": "Linux",
    "os_name": "posix",
    "platform_machine": "x86_64",
    "python_version": "3.14",
    "python_full_version": "3.14.0",
}
# Its build needs system headers, so the development environment lacks it and its dependency.
UNINSTALLED: Final = {"gssapi": ("ISC", ["decorator"]), "decorator": ("BSD-2-Clause", [])}

PERMISSIVE: Final = frozenset(
    {"0BSD", "Apache-2.0", "BSD", "BSD-2-Clause", "BSD-3-Clause", "CC0-1.0", "CNRI-Python", "ISC", "MIT", "MIT-0", "PSF-2.0", "Zlib"}
)
WEAK_COPYLEFT: Final = frozenset({"LGPL-3.0-only", "MPL-2.0"})
# Older metadata has a classifier or free text instead of an SPDX expression.
SPDX_BY_TEXT: Final = {
    "Apache 2": "Apache-2.0",
    "Apache Software License": "Apache-2.0",
    "BSD License": "BSD",
    "ISC License (ISCL)": "ISC",
    "MIT License": "MIT",
}

INTRODUCTION: Final = """# Licenses of the dependencies

Odradek has the Apache License 2.0, and its `NOTICE` file lists what derives from the work of others.
It bundles no library: pip installs the ones below.

An install without extras has only permissively licensed libraries.
These need an extra, and have a weak copyleft license: {copyleft}.
Odradek imports them unmodified, and you can replace them with other builds.

`python -m tools.generate_licenses` writes this table from each library's own metadata, for Python 3.14 on Linux.
A wheel can contain further components, such as OpenSSL, which its license files name.

| Library | License | Installed by |
|---|---|---|
"""


def license_of(name: str) -> str:
    """An SPDX expression, if the library's metadata allows one. Raises PackageNotFoundError."""
    if name in UNINSTALLED:
        return UNINSTALLED[name][0]
    fields = metadata.metadata(name)
    if "License-Expression" in fields:
        return fields["License-Expression"]
    text = next(iter(fields.get_all("License") or ()), "")
    if text in PERMISSIVE | WEAK_COPYLEFT:
        return text
    classified = [entry.rpartition(" :: ")[2] for entry in fields.get_all("Classifier") or () if entry.startswith("License ::")]
    return " OR ".join(sorted(SPDX_BY_TEXT.get(entry, entry) for entry in classified or [text]))


def identifiers_in(expression: str) -> set[str]:
    return set(re.split(r" (?:AND|OR) ", re.sub(r"[()]", "", expression)))


def closure(requirements: Iterable[str], extras: Mapping[str, list[str]]) -> set[str]:
    """The libraries that these requirements install, directly or not. `extras` are Odradek's. Raises PackageNotFoundError."""
    visited: set[tuple[str, str]] = set()
    pending = [(Requirement(text), "") for text in requirements]
    while pending:
        requirement, parent_extra = pending.pop()
        if requirement.marker is not None and not requirement.marker.evaluate({**PLATFORM, "extra": parent_extra}):
            continue
        name = canonicalize_name(requirement.name)
        for extra in {"", *requirement.extras}:
            if (name, extra) in visited:
                continue
            visited.add((name, extra))
            if name == PROJECT:
                needed = extras.get(extra, [])
            else:
                needed = UNINSTALLED[name][1] if name in UNINSTALLED else metadata.requires(name) or []
            pending += [(Requirement(text), extra) for text in needed]
    return {name for name, _ in visited} - {PROJECT}


def installers() -> dict[str, list[str]]:
    """By library, REQUIRED or the extras that install it."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = project["optional-dependencies"]
    required = closure(project["dependencies"], extras)
    found = {name: [REQUIRED] for name in required}
    for extra in sorted(extras.keys() - OMITTED_EXTRAS):
        for name in closure(extras[extra], extras) - required:
            found.setdefault(name, []).append(extra)
    return dict(sorted(found.items()))


def problems_of(name: str, expression: str, *, is_required: bool) -> list[str]:
    identifiers = identifiers_in(expression)
    if unknown := identifiers - PERMISSIVE - WEAK_COPYLEFT:
        return [f"{name} has the license {' and '.join(sorted(unknown))!r}; review it, and then add it to tools/generate_licenses.py"]
    if is_required and not identifiers <= PERMISSIVE:
        return [f"{name} has the license {expression}, so it must not be required; move it to an extra, or replace it"]
    return []


def page_text(licenses: Mapping[str, str], extras_by_name: Mapping[str, list[str]]) -> str:
    copyleft = [name for name, expression in licenses.items() if identifiers_in(expression) & WEAK_COPYLEFT]
    rows = [f"| {name} | {expression} | {', '.join(extras_by_name[name])} |\n" for name, expression in licenses.items()]
    return INTRODUCTION.format(copyleft=", ".join(copyleft)) + "".join(rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only compare")
    options = parser.parse_args()
    try:
        extras_by_name = installers()
    except metadata.PackageNotFoundError as error:
        if options.check and (sys.platform, sys.version_info[:2]) != ("linux", (3, 14)):
            print(f"The licenses are not checked, because this platform does not install {error.name}.")
            return
        sys.exit(f"{error.name} is not installed; use the development environment, with Python 3.14 on Linux")
    licenses = {name: license_of(name) for name in extras_by_name}
    problems = [
        problem
        for name, expression in licenses.items()
        for problem in problems_of(name, expression, is_required=extras_by_name[name] == [REQUIRED])
    ]
    text = page_text(licenses, extras_by_name)
    if not options.check:
        TARGET.write_text(text, encoding="utf-8")
    elif not TARGET.exists() or TARGET.read_text(encoding="utf-8") != text:
        problems.append("docs/reference/licenses.md is not up to date; run python -m tools.generate_licenses")
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
