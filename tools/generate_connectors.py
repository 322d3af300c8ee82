"""Write docs/connectors.md from the connectors' own settings: `generate_connectors.py [--check]`.

What all have in common (examples, converters, transformations) is in `connectors.txt`. Each connector's table derives from its class, so
that the page, REST and validation say the same. With `--check` nothing is written, and a difference is an error.
"""

from __future__ import annotations

import argparse
import sys
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from inspect import getdoc
from pathlib import Path
from sys import modules
from typing import Any, Final, TypeVar

from odradek.connect.connectors.tls import TlsSettings
from odradek.connect.plugin.catalog import BUILT_IN, Catalog
from odradek.connect.plugin.connector import Connector, SinkConnector
from odradek.connect.plugin.settings import Definition, definitions_of

T = TypeVar("T")

ROOT = Path(__file__).parent.parent
TARGET = ROOT / "docs" / "connectors.md"

# What all connectors have in common.
INTRODUCTION: Final = Path(__file__).with_name("connectors.txt")
DIFFERENCES: Final = Path(__file__).with_name("cdc_differences.toml")

_TYPES: Final = {
    "int": "number",
    "long": "number",
    "short": "number",
    "double": "number",
    "boolean": "true or false",
    "string": "text",
    "class": "text",
}


def connectors_text() -> str:
    """The whole page."""
    catalog = Catalog.installed()
    parts = ["\n".join(_connector(name, catalog.find(name))) for name in sorted(BUILT_IN)]
    introduction = INTRODUCTION.read_text().replace("{TLS_SETTINGS}", "\n".join(map(_row, definitions_of(TlsSettings))))
    listed = tomllib.loads(DIFFERENCES.read_text())["difference"]
    introduction = introduction.replace(
        "{CDC_DIFFERENCES}", "\n".join(f"| {', '.join(one['databases'])} | {one['reason']} |" for one in listed)
    )
    return "\n".join([introduction, *parts]).rstrip() + "\n"


def _connector(name: str, kind: type[Connector[Any]]) -> Iterator[str]:
    yield f"## {name}"
    yield ""
    summary = (modules[kind.__module__].__doc__ or getdoc(kind) or "").strip().partition("\n\n")[0].replace("\n", " ")
    yield summary.partition(", with the configuration of")[0].removesuffix(".") + "."
    yield ""
    yield f"{'Sink' if issubclass(kind, SinkConnector) else 'Source'} connector. Class names: {_code(kind.aliases)}."
    yield ""
    definitions = definitions_of(kind.settings_class)
    shared = {one.name for one in definitions_of(TlsSettings)} if issubclass(kind.settings_class, TlsSettings) else set()
    yield "| Setting | Type | Default | Description |"
    yield "|---|---|---|---|"
    yield from (_row(one) for one in definitions if one.name not in shared)
    if shared:
        yield "| `tls.*` | | | See [TLS](#tls). |"
    if kind.ignored_settings:
        yield from ("", "| Ignored with a warning | Reason |", "|---|---|")
        yield from (f"| {_code(names)} | {reason} |" for reason, names in _grouped(kind.ignored_settings).items())
    if kind.unsupported_settings:
        yield from ("", "| Unsupported: validation fails | Except for the value | Reason |", "|---|---|---|")
        for entry, names in _grouped(kind.unsupported_settings).items():
            yield f"| {_code(names)} | {_code(entry.accepted)} | {entry.reason} |"
    yield ""


def _grouped(table: Mapping[str, T]) -> dict[T, list[str]]:
    """The setting names that share each entry."""
    groups: dict[T, list[str]] = {}
    for name, entry in table.items():
        groups.setdefault(entry, []).append(name)
    return groups


def _code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _row(definition: Definition) -> str:
    kind = definition.type.name.lower()
    choices = ", ".join(f"`{one}`" for one in definition.choices) or _TYPES.get(kind, kind)
    doc = " ".join(definition.doc.split()).replace("|", "\\|")
    return f"| `{definition.name}` | {choices} | {_default(definition)} | {doc} |"


def _default(definition: Definition) -> str:
    default = definition.default
    if definition.is_required:
        return "required"
    if default is None or default in ((), ""):
        return ""
    text = ",".join(default) if isinstance(default, tuple) else str(default).lower() if isinstance(default, bool) else str(default)
    return "a new line" if text == "\n" else f"`{text}`"


def main() -> None:
    """Write the page, or compare it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only compare")
    if not parser.parse_args().check:
        TARGET.write_text(connectors_text())
    elif not TARGET.exists() or TARGET.read_text() != connectors_text():
        sys.exit("docs/connectors.md is not up to date; run python -m tools.generate_connectors")


if __name__ == "__main__":
    main()
