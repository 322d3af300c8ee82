"""Selects a command's Connect worker and credentials."""

from __future__ import annotations

import argparse
import os
import shlex
from getpass import getpass
from typing import Any, Final, final
from urllib.parse import urlsplit

from odradek.cli.common.chosen_cluster import CONNECT_URL, add_context_argument, as_command_failure
from odradek.cli.common.context_services import ContextServices
from odradek.cli.common.service_options import peer_tls
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.net.server_choice import split_urls
from odradek.web.clients.connect import WorkerClient, explicit_login

URL_DEFAULT: Final = "http://127.0.0.1:8083"
ENVIRONMENT: Final = "ODRADEK_CONNECT"
PASSWORD_VARIABLE: Final = "ODRADEK_CONNECT_PASSWORD"
SINK: Final = "sink"


def add_worker_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--url", metavar="URL", help=f"a worker; default: {ENVIRONMENT}, the context's, else {URL_DEFAULT}")
    add_context_argument(parser)
    parser.add_argument("--user", metavar="NAME", help="prompts for the password; default: the context's")
    parser.add_argument("--tls-ca", metavar="FILE", help="the CAs of the worker (PEM)")


def add_connectors_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connectors", nargs="+", metavar="CONNECTOR")


@final
class ConnectClient(WorkerClient):
    """The worker that the options select. Its methods raise CommandFailed."""

    def __init__(self, options: argparse.Namespace) -> None:
        services = ContextServices(options)
        named = options.context and services.url(CONNECT_URL)
        url: str = options.url or named or os.environ.get(ENVIRONMENT) or services.url(CONNECT_URL) or URL_DEFAULT
        if not all(address.scheme in ("http", "https") and address.hostname for address in map(urlsplit, split_urls(url))):
            raise CommandFailed("--url is not a valid worker URL", help_line=f"such as {URL_DEFAULT}", code=ExitCode.WRONG_USAGE)
        tls = peer_tls(options) or services.tls(CONNECT_URL, url)
        if options.user:
            login: tuple[str, str] | None = options.user, os.environ.get(PASSWORD_VARIABLE) or getpass(f"Password of {options.user}: ")
        else:
            login = explicit_login(url) or services.login(CONNECT_URL, url)
        super().__init__(url, tls, login)

    def ask(self, method: str, *path: str, query: str = "", body: object = None) -> Any:
        with as_command_failure():
            return super().ask(method, *path, query=query, body=body)

    def find(self, *path: str) -> Any:
        with as_command_failure():
            return super().find(*path)


def running_trace(client: ConnectClient, name: str) -> str:
    """Why the task is waiting, if it is. Raises CommandFailed if it will not answer."""
    status, trace = client.ask("GET", "connectors", name, "status"), ""
    for one in (status["connector"], *status["tasks"]):
        trace = one.get("trace", "").partition("\n")[0]
        if one["state"] in ("FAILED", "PAUSED", "STOPPED"):
            raise CommandFailed(
                f"{name} is in the state {one['state']}", why=trace or None, help_line=f"odradek connect status {shlex.quote(name)}"
            )
    return trace


def source_details(client: ConnectClient, connector: str, route: str) -> dict[str, Any]:
    """The response of a CDC source's route. It is empty for another connector, and for a worker without the route."""
    try:
        return dict(client.ask("GET", "connectors", connector, route))
    except CommandFailed:
        return {}


def warning_lines(infos: Any) -> list[str]:
    """The warnings of a validation result. Apache Kafka's workers return none."""
    return [f"warning: {one['message']}" for one in infos.get("warnings", ())]
