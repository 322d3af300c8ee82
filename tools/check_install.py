"""Checks that this Python has a compiled Odradek, and that a node and the named parts run from it.

    python tools/check_install.py [sql] [streams]

It needs only the standard library, so it also runs in an install without extras.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import IO, Final

ODRADEK: Final = Path(sys.executable).with_name("odradek")
TIMEOUT_S: Final = 180
ORDERS: Final = '{"product": "desk", "quantity": 2}\n{"product": "desk", "quantity": 3}\n'
APPLICATION: Final = """
from odradek.streams import Streams

app = Streams("totals", settings={"state.dir": "state", "commit.interval.ms": "100"})
totals = app.stream("orders", value=dict).group_by(lambda order: order["product"]).sum("quantity")
totals.to_stream().filter(lambda total: total > 2).map_values(lambda total: {"total": total}).to("totals")
"""


def output_of(*arguments: str, stdin: str = "") -> str:
    return subprocess.run([ODRADEK, *arguments], input=stdin, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S, check=True).stdout


@contextmanager
def started(*arguments: str) -> Iterator[IO[str]]:
    with subprocess.Popen([ODRADEK, *arguments], stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            yield process.stdout
        finally:
            process.terminate()
            process.wait(TIMEOUT_S)


def address_in(ready_line: str) -> str:
    if found := re.search(r"127\.0\.0\.1:\d+", ready_line):
        return found[0]
    raise SystemExit(f"error: the server did not start: {ready_line}")


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise SystemExit(f"error: {what}: expected {expected!r}, but found {found!r}")
    print(f"ok: {what}", flush=True)


def check_sql(bootstrap: str) -> None:
    with started("sql", "serve", "-b", bootstrap, "--host", "127.0.0.1", "--port", "0") as output:
        os.environ["ODRADEK_SQL_SERVER"] = f"http://{address_in(output.readline())}"
        expect("SQL", output_of("sql", "-e", "SELECT SUM(quantity) AS total FROM orders").split(), ["total", "5"])


def check_streams(bootstrap: str) -> None:
    Path("totals.py").write_text(APPLICATION, encoding="utf-8")
    output_of("topic", "create", "totals", "-b", bootstrap)
    with started("streams", "run", "totals.py", "-b", bootstrap):
        expect("Streams", json.loads(output_of("consume", "totals", "-n", "1", "-b", bootstrap)), {"total": 5})


def main(parts: list[str]) -> None:
    checks = [{"sql": check_sql, "streams": check_streams}[part] for part in parts]
    expect("the build", output_of("version").strip().rpartition(", ")[2], "compiled")
    with tempfile.TemporaryDirectory() as directory, chdir(directory):
        os.environ.update(dict.fromkeys(("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"), directory))
        with started("up", "--data", "data", "--port", "0") as output:
            bootstrap = address_in(output.readline())
            output_of("produce", "orders", "-b", bootstrap, stdin=ORDERS)
            expect("the node", output_of("consume", "orders", "-e", "-b", bootstrap), ORDERS)
            for check in checks:
                check(bootstrap)


if __name__ == "__main__":
    main(sys.argv[1:])
