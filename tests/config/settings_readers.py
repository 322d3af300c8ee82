"""Which code reads a setting: found in the syntax trees of the sources, so that no table has to be kept of it.

A setting is read where its constant is a key (`settings[NUM_PARTITIONS]`, `configuration[setting.NUM_PARTITIONS]`) or is asked for on
behalf of a listener (`settings.of_listener(name, MAX_CONNECTIONS)`), or is passed to `replication_setting`.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import odradek
from odradek.config.broker.table import BROKER_SETTINGS

SOURCE = Path(odradek.__file__).parent
# Rules between settings name them without acting on them.
NAMING_ONLY = {f"config/broker/{name}.py" for name in ("contradictions", "dynamic", "settings_file")}
SETTING_BY_CONSTANT = {name.upper().replace(".", "_"): name for name in BROKER_SETTINGS}


class Reading(NamedTuple):
    """One place that reads: the module, what was asked (`node.settings`, `configuration`), and whether on behalf of a listener."""

    module: str
    asked: str
    is_of_listener: bool


@cache
def readings() -> dict[str, list[Reading]]:
    """Every broker setting with the places that read it."""
    found: dict[str, list[Reading]] = {name: [] for name in BROKER_SETTINGS}
    for path in SOURCE.rglob("*.py"):
        module = path.relative_to(SOURCE).as_posix()
        # Clients have settings of their own, some with the names of a broker's.
        if module in NAMING_ONLY or module.startswith(("protocol/", "client/")):
            continue
        source = path.read_text(encoding="utf-8")
        if "odradek.config" not in source:
            continue
        for constant, asked, is_of_listener in _keys(ast.parse(source)):
            found[SETTING_BY_CONSTANT[constant]].append(Reading(module, asked, is_of_listener))
    return found


def _keys(tree: ast.AST) -> Iterator[tuple[str, str, bool]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Subscript):
            key, asked = node.slice, node.value
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == "of_listener":
            key, asked = node.args[1], node.func.value
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "replication_setting":
            key, asked = node.args[1], node.args[0]
        else:
            continue
        constant = key.attr if isinstance(key, ast.Attribute) else key.id if isinstance(key, ast.Name) else ""
        if constant in SETTING_BY_CONSTANT:
            yield constant, ast.unparse(asked), isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute)
