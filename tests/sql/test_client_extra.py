"""`subscribe` and `connect` to a server need only the libraries of the `sql-client` extra."""

import subprocess
import sys

PROGRAM = """
import sys
for name in "duckdb pyarrow numpy sqlglot hypercorn starlette uvicorn fastavro jsonschema google.protobuf regex mmh3".split():
    sys.modules[name] = None
from odradek.sql import connect, subscribe
import odradek.serde.row_models, odradek.sql.client.remote
"""


def test_the_client_does_not_import_the_libraries_of_the_server():
    subprocess.run([sys.executable, "-c", PROGRAM], check=True, timeout=120)
