"""An interpreted class cannot extend a compiled one. Without this test, that shows only in a compiled build, when it is instantiated."""

import ast
import re
from pathlib import Path

from odradek.base.interpreted import hot_modules

SOURCE = Path(__file__).resolve().parents[2] / "src"


def closed_classes():
    """The compiled classes that do not allow interpreted subclasses, as (module, name)."""
    for module in hot_modules():
        for node in ast.parse(SOURCE.joinpath(*module.split(".")).with_suffix(".py").read_text()).body:
            if isinstance(node, ast.ClassDef):
                header = " ".join(map(ast.unparse, [*node.decorator_list, *node.bases]))
                if "allow_interpreted_subclasses" not in header and "Protocol" not in header:
                    yield module, node.name


def test_no_interpreted_class_extends_a_compiled_class():
    closed, compiled = set(closed_classes()), set(hot_modules())
    subclass = re.compile(rf"^ *class \w+\(.*\b(?:{'|'.join(name for _, name in closed)})\b", re.MULTILINE)
    found = []
    for path in SOURCE.rglob("*.py"):
        text = path.read_text()
        if ".".join(path.relative_to(SOURCE).with_suffix("").parts) in compiled or not subclass.search(text):
            continue
        nodes = list(ast.walk(ast.parse(text)))
        imports = [(node.module, alias.name) for node in nodes if isinstance(node, ast.ImportFrom) for alias in node.names]
        bases = {ast.unparse(base).partition("[")[0] for node in nodes if isinstance(node, ast.ClassDef) for base in node.bases}
        found += [(path.name, name) for module, name in imports if (module, name) in closed and name in bases]

    assert closed
    assert found == []
