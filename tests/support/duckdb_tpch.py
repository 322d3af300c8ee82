"""DuckDB's TPC-H extension, which has the queries and the generator of rows. It is installed on first use, and runs in its own process."""

import json
import os
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path

# The last release for which the extension is on PyPI.
VERSION = "1.5.5"
_HOME = Path.home() / ".cache" / "odradek" / "duckdb" / f"tpch-{VERSION}-{sys.version_info.major}.{sys.version_info.minor}"
_PROGRAM = """
import duckdb, json, sys
database = duckdb.connect(config={"allow_unsigned_extensions": "true"})
database.execute(f"SET enable_progress_bar = false; LOAD '{sys.argv[1]}'")
print(json.dumps(database.execute(sys.argv[2]).fetchall()))
"""


def run_with_tpch(statements):
    """Return the rows of the last statement."""
    if not _HOME.exists():
        _install()
    command = [sys.executable, "-c", _PROGRAM, next(_HOME.rglob("tpch.duckdb_extension")), statements]
    return json.loads(subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(_HOME)}))


@cache
def tpch_queries():
    return {f"q{number}": text.strip().rstrip(";") for number, text in run_with_tpch("FROM tpch_queries()")}


def _install():
    _HOME.parent.mkdir(parents=True, exist_ok=True)
    packages = [f"duckdb=={VERSION}", f"duckdb-extension-tpch=={VERSION}"]
    with tempfile.TemporaryDirectory(dir=_HOME.parent) as work:
        target = Path(work, "packages")
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", target, *packages], check=True)
        # Another test process may have finished first.
        with suppress(OSError):
            target.rename(_HOME)
