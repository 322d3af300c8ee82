"""DuckDB with its own reader of Iceberg tables, which goes by the files alone: neither our code nor pyiceberg stands between.

The reader is an extension for exactly one release of DuckDB, so both are in a cache of our own, and run in a process of their own.
`missing_reason` says why they are not there, and a test skips with it.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path
from typing import Any, Final

VERSION: Final = "2.0.0"
# The first two are what the last one needs.
EXTENSIONS: Final = ("avro", "httpfs", "iceberg")
_HOME: Final = Path.home() / ".cache" / "odradek" / "duckdb" / f"{VERSION}-{sys.version_info.major}.{sys.version_info.minor}"
_PROGRAM: Final = """
import duckdb, json, sys
connection = duckdb.connect(config={"allow_unsigned_extensions": "true"})
for path in sys.argv[2:]:
    connection.execute(f"load '{path}'")
print(json.dumps(connection.execute(sys.argv[1]).fetchall()))
"""


@cache
def missing_reason() -> str | None:
    """Why DuckDB cannot read Iceberg tables on this machine, or None where it can."""
    if _HOME.exists():
        return None
    _HOME.parent.mkdir(parents=True, exist_ok=True)
    packages = [f"duckdb=={VERSION}", *(f"duckdb-extension-{name}=={VERSION}" for name in EXTENSIONS)]
    with tempfile.TemporaryDirectory(dir=_HOME.parent) as work:
        made = Path(work, "made")
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--only-binary=:all:", "--target", str(made), *packages]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            return f"pip could not install {packages[-1]}: {done.stderr[-500:]}"
        if not _HOME.exists():
            os.replace(made, _HOME)
    return None


def query(sql: str) -> list[Any]:
    """The rows, with values as JSON has them."""
    extensions = [str(next(_HOME.glob(f"duckdb_extension_{name}/**/{name}.duckdb_extension"))) for name in EXTENSIONS]
    environment = os.environ | {"PYTHONPATH": str(_HOME)}
    command = [sys.executable, "-c", _PROGRAM, sql, *extensions]
    rows: list[Any] = json.loads(subprocess.run(command, stdout=subprocess.PIPE, env=environment, check=True).stdout)
    return rows
