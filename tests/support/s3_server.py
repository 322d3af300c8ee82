"""A server on this machine that speaks S3, with one bucket, `archive`.

Two are known. `versitygw` serves the files of a directory, and is what to measure with: `go install
github.com/versity/versitygw/cmd/versitygw@latest`. `moto_server` comes with what development needs, and reads a whole object for each part
of it. Clients get address and credentials in so many words, and look for neither anywhere else.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple
from urllib.error import HTTPError

from tests.support.odradek_node import free_port
from tests.support.polling import Deadline

BUCKET: Final = "archive"
REGION: Final = "us-east-1"
KEY: Final = "test"
SECRET: Final = "test-secret"
# By program: its arguments, for an address and a directory.
SERVERS: Final = {
    "versitygw": ("--port", "127.0.0.1:{port}", "posix", "{directory}"),
    "moto_server": ("-H", "127.0.0.1", "-p", "{port}"),
}


class ServerFailure(Exception):
    """The server is not installed, or did not start."""


def installed_servers() -> list[str]:
    """The best first."""
    return [program for program in SERVERS if _path(program) is not None]


def _path(program: str) -> str | None:
    """That of this environment before any other of the machine, whose version nobody chose."""
    return shutil.which(program, path=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")


class RunningServer(NamedTuple):
    """`address` is how it is reached, as options of `ObjectBucket`."""

    address: dict[str, str]
    process_id: int


@contextmanager
def s3_server(program: str, directory: Path) -> Iterator[RunningServer]:
    """Run `program`; what it keeps is in `directory`, or in its memory.

    Raises:
        ServerFailure: it does not run.
    """
    port = free_port()
    (directory / BUCKET).mkdir()
    arguments = [argument.format(port=port, directory=directory) for argument in SERVERS[program]]
    environment = os.environ | {"ROOT_ACCESS_KEY": KEY, "ROOT_SECRET_KEY": SECRET}
    try:
        server = subprocess.Popen(
            [_path(program) or program, *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment
        )
    except FileNotFoundError as error:
        raise ServerFailure(f"{program} is not installed") from error
    try:
        _make_bucket(server, f"http://127.0.0.1:{port}")
        address = {
            "endpoint": f"http://127.0.0.1:{port}",
            "region": REGION,
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            # With credentials at hand nobody asks the machine for them; if somebody did, then at an address where nobody is.
            "metadata_endpoint": "http://127.0.0.1:1",
        }
        yield RunningServer(address, server.pid)
    finally:
        server.terminate()
        server.wait()


def _make_bucket(server: subprocess.Popen[bytes], address: str) -> None:
    """Wait until the server responds; one that wants a signature has the bucket as a directory already."""
    deadline = Deadline()
    while True:
        try:
            urllib.request.urlopen(urllib.request.Request(f"{address}/{BUCKET}", method="PUT"), timeout=5).close()
            return
        except HTTPError:
            return
        except OSError as error:
            if server.poll() is not None or not deadline.is_ahead:
                raise ServerFailure(f"the server at {address} did not start: {error}") from error
            time.sleep(0.1)
