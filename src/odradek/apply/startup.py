"""Applies a folder to servers that are just starting, for `odradek up --apply` and the test fixtures.

As a program, it reads the arguments of `apply_when_ready` from standard input, because they include a password.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException
from typing import Final
from urllib.parse import urlsplit

from odradek.apply.api import apply
from odradek.apply.errors import ApplyError
from odradek.apply.options import Options, Target
from odradek.apply.results import PlanResult
from odradek.base.errors import ExplainedError, OdradekError, described
from odradek.base.process.child_process import exit_immediately, on_parent_exit
from odradek.config.client.context_settings import BOOTSTRAP_SERVERS
from odradek.net.http_client import HttpClient
from odradek.services.cluster_role import ClusterRole
from odradek.web.clients.context import ServiceContext
from odradek.web.clients.usage import SETTING_BY_SERVICE

READY_S_MAX: Final = 300.0
_RETRY_S: Final = 0.1


def apply_when_ready(
    folder: str,
    variables: Mapping[str, str],
    variable_files: Sequence[str],
    bootstrap: str,
    urls: Mapping[str, str],
    login: Mapping[str, str],
) -> None:
    """`urls` has each service's address. Prints the plan. Raises OdradekError."""
    context = {**login, BOOTSTRAP_SERVERS: bootstrap, **{SETTING_BY_SERVICE[name]: url for name, url in urls.items()}}
    for name, url in urls.items():
        wait_for_service(name, url, context)
    # A node without authentication has no users whom ACLs could distinguish.
    # The lock would leave a group and the offsets topic in the new cluster of a test.
    options = Options(
        variables=variables, variable_files=variable_files, allow_no_authorizer=not login, writes_lock_file=False, takes_lock=False
    )
    result = apply(folder, Target(bootstrap, context), options, on_plan=_print_plan)
    _print_notes(result.notes)
    print(f"applied {folder}", flush=True)


async def _is_read_only(context: Mapping[str, str]) -> bool:
    async with ClusterRole(context) as role:
        return role.is_passive


def _print_plan(plan: PlanResult) -> None:
    print(plan, flush=True)
    _print_notes(plan.notes)


def _print_notes(notes: Sequence[str]) -> None:
    for note in notes:
        print(f"note: {note}", file=sys.stderr)


def wait_for_service(name: str, url: str, context: Mapping[str, str]) -> None:
    """`context` has the settings for TLS. Raises ApplyError."""
    address, tls = urlsplit(url), ServiceContext(context).tls(SETTING_BY_SERVICE[name], url)
    client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=READY_S_MAX, tls=tls)
    # A stalled connector fails Connect's /readyz, and the folder may be what repairs it.
    probe = "/health/ready" if name == "connect" else "/readyz"
    deadline = time.monotonic() + READY_S_MAX
    while time.monotonic() < deadline:
        with suppress(OSError, HTTPException):
            if client.request("GET", probe, None, {})[0] == HTTPStatus.OK:
                return
        time.sleep(_RETRY_S)
    raise ApplyError(f"{url} was not ready after {READY_S_MAX:g} s")


def main() -> None:
    request = json.loads(sys.stdin.readline())
    on_parent_exit(exit_immediately)
    try:
        if asyncio.run(_is_read_only({**request["login"], BOOTSTRAP_SERVERS: request["bootstrap"]})):
            _print_notes([f"{request['folder']} was not applied, because this cluster is not a primary"])
            return
        apply_when_ready(**request)
    except (OdradekError, OSError) as error:
        print(error.described() if isinstance(error, ExplainedError) else described(str(error)), file=sys.stderr)
        sys.exit("Stopping, because the folder was not applied. Start without --apply to use the options of `odradek apply`.")


if __name__ == "__main__":
    main()
