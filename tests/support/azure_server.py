"""Azurite, Microsoft's emulator of Azure Blob Storage, as a server for tests: never a dependency of the product.

npm fills a cache of our own once. A good half of what it would bring is for telemetry, which stays off, and for databases, which are not
used: an empty package takes their place. A machine without npm has no such server; `missing_reason` says why, and a test skips with it.
"""

from __future__ import annotations

import base64
import os
import re
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from typing import Final

from pyarrow.fs import AzureFileSystem

from tests.support.npm_cache import install, package_home

VERSION: Final = "3.37.0"
CONTAINER: Final = "archive"
ACCOUNT: Final = "test"
KEY: Final = base64.b64encode(b"a secret of this account").decode()
_NOT_NEEDED: Final = ("applicationinsights", "mysql2", "tedious")
_ADDRESS: Final = re.compile(r"successfully listens on (http://\S+)")
_HOME: Final = package_home("azurite", VERSION)


class ServerFailure(Exception):
    """The server did not start."""


@cache
def missing_reason() -> str | None:
    """Why there is no Azurite on this machine, or None where there is one."""
    return install("azurite", VERSION, _NOT_NEEDED)


@contextmanager
def azure_server() -> Iterator[Mapping[str, str]]:
    """How Azurite is reached, as options of `ObjectBucket`. It has one container, `archive`, and keeps it in its memory.

    Raises:
        ServerFailure: it does not run.
    """
    command = ["node", str(_HOME / "node_modules/azurite/dist/src/blob/main.js"), "--blobHost", "127.0.0.1", "--blobPort", "0"]
    command += ["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent"]
    environment = os.environ | {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment) as server:
        try:
            address = _address(server)
            authority = address.removeprefix("http://")
            AzureFileSystem(
                account_name=ACCOUNT,
                account_key=KEY,
                blob_storage_authority=authority,
                blob_storage_scheme="http",
                dfs_storage_authority=authority,
                dfs_storage_scheme="http",
            ).create_dir(CONTAINER)
            yield {"endpoint": f"{address}/{ACCOUNT}", "account_name": ACCOUNT, "account_key": KEY}
        finally:
            server.kill()


def _address(server: subprocess.Popen[str]) -> str:
    """Wait until it says that it listens."""
    assert server.stdout is not None
    said = ""
    for line in server.stdout:
        said += line
        if found := _ADDRESS.search(line):
            return found[1]
    raise ServerFailure(f"Azurite has ended: {said}")
