"""Applies a folder to servers that are just starting, for `odradek up --apply` and the test fixtures.

As a program, it reads the arguments of `apply_when_ready` from standard input, because they include a password.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException
from typing import Final
from urllib.parse import urlsplit

from odradek.base.child_process import exit_immediately, on_parent_exit
from odradek.base.errors import OdradekError
from odradek.cli.apply.run import add_arguments, run
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, failure_of
from odradek.cli.common.context_services import ContextServices
from odradek.cli.common.service_usage import SETTING_BY_SERVICE
from odradek.cli.problems import CommandFailed, described
from odradek.net.http_client import HttpClient

READY_S_MAX: Final = 300.0
_RETRY_S: Final = 0.1


def apply_when_ready(arguments: Sequence[str], bootstrap: str, urls: Mapping[str, str], login: Mapping[str, str]) -> None:
    """`arguments` are those of `odradek apply`, and `urls` has each service's address. Raises CommandFailed or OdradekError."""
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    options = parser.parse_args(["--yes", "-b", bootstrap, *arguments])
    # A node without authentication has no users whom ACLs could distinguish.
    options.allow_no_authorizer = not login
    options.is_cluster_given, options.client_settings = True, dict(login)
    options.context_settings = {**login, BOOTSTRAP_SERVERS: bootstrap, **{SETTING_BY_SERVICE[name]: url for name, url in urls.items()}}
    for name, url in urls.items():
        address, tls = urlsplit(url), ContextServices(options).tls(SETTING_BY_SERVICE[name], url)
        client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=READY_S_MAX, tls=tls)
        # A stalled connector fails Connect's /readyz, and the folder may be what repairs it.
        _wait_until_ready(client, url, "/health/ready" if name == "connect" else "/readyz")
    run(options)
    print(f"applied {options.folder}", flush=True)


def _wait_until_ready(client: HttpClient, url: str, probe: str) -> None:
    deadline = time.monotonic() + READY_S_MAX
    while time.monotonic() < deadline:
        with suppress(OSError, HTTPException):
            if client.request("GET", probe, None, {})[0] == HTTPStatus.OK:
                return
        time.sleep(_RETRY_S)
    raise CommandFailed(f"{url} was not ready after {READY_S_MAX:g} s")


def main() -> None:
    request = json.loads(sys.stdin.readline())
    on_parent_exit(exit_immediately)
    try:
        apply_when_ready(**request)
    except (CommandFailed, OdradekError, OSError) as error:
        failure = failure_of(error)
        print(described(failure.what, failure.why, failure.help_line), file=sys.stderr)
        sys.exit("Stopping, because the folder was not applied. Start without --apply to use the options of `odradek apply`.")


if __name__ == "__main__":
    main()
