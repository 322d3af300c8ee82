"""ClickHouse's own engine behind an HTTP port, as its server has one, in a process of its own: it brings threads and signal handlers.

Statements are the engine's affair, and so is what it says of them; from here are only the way of settings from the address to the engine,
and the HTTP status of an error (`exceptionCodeToHTTPStatus.cpp`).
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from tests.connect.scripted_http import Answer, Asked, ScriptedServer

# Cannot parse a value, no such column, wrong type, incorrect data.
_BAD_REQUEST: Final = frozenset({6, 16, 26, 27, 38, 41, 53, 62, 72, 117, 321, 376})
# No such function, identifier, type, table, format, database, setting.
_NOT_FOUND: Final = frozenset({46, 47, 50, 60, 73, 81, 115})

# chDB can hang while it shuts down.
EXIT_S = 20


def missing_reason() -> str | None:
    """Why there is no engine; None where there is one."""
    return None if find_spec("chdb") else "ClickHouse's engine is not installed: pip install chdb-core-lite"


@contextmanager
def clickhouse() -> Iterator[str]:
    """Its address."""
    with subprocess.Popen([sys.executable, "-m", __name__], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            yield process.stdout.readline().strip()
        finally:
            process.stdin.close()
            try:
                process.wait(EXIT_S)
            except subprocess.TimeoutExpired:
                process.kill()


def _answer(session: Any, asked: Asked, data_file: Path) -> Answer:
    given = dict(parse_qsl(urlsplit(asked.path).query))
    query = given.pop("query", "")
    statement = query.encode() + b"\n" + asked.body
    if query.endswith(" FORMAT Native"):
        # Unlike the server, the engine ends the data in a statement at an empty line.
        data_file.write_bytes(asked.body)
        statement = f"{query.removesuffix('FORMAT Native')} SELECT * FROM file('{data_file}', Native)".encode()
    # The HTTP handler takes this one, and the engine's results are always complete.
    given.pop("wait_end_of_query", None)
    begun = []
    try:
        for name, value in given.items():
            session.query(f"SET {name} = '{value}'")
            begun.append(name)
        return Answer(200, bytes(session.query(statement.decode() if statement.isascii() else statement, "TabSeparated").bytes()))
    except RuntimeError as error:
        found = re.match(r"Code: (\d+)", str(error))
        code = int(found[1]) if found else 0
        return Answer(400 if code in _BAD_REQUEST else 404 if code in _NOT_FOUND else 500, str(error).encode())
    finally:
        for name in begun:
            session.query(f"SET {name} = DEFAULT")


def main() -> None:
    """Until standard input ends."""
    from threading import Lock

    from chdb.session import Session

    session, lock = Session(), Lock()  # type: ignore[no-untyped-call]

    def answer(asked: Asked) -> Answer:
        with lock:
            server.asked.clear()
            return _answer(session, asked, Path(directory, "data"))

    with TemporaryDirectory() as directory, ScriptedServer(answer) as server:
        print(server.url, flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
