"""A REST client for any Kafka Connect worker. It converts error responses to command errors."""

from __future__ import annotations

import argparse
import json
import os
from base64 import b64encode
from collections.abc import Mapping, Sequence
from functools import cached_property
from getpass import getpass
from http import HTTPStatus
from http.client import HTTPException
from typing import Any, Final, final
from urllib.parse import quote, unquote, urlsplit

from odradek.cli.common.chosen_cluster import CONNECT_URL, add_context_argument
from odradek.cli.common.context_services import LOGIN_HINT, ContextServices
from odradek.cli.common.service_options import peer_tls
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.net.http_client import HttpClient

URL_DEFAULT: Final = "http://127.0.0.1:8083"
ENVIRONMENT: Final = "ODRADEK_CONNECT"
PASSWORD_VARIABLE: Final = "ODRADEK_CONNECT_PASSWORD"
TOKEN_VARIABLE: Final = "ODRADEK_CONNECT_TOKEN"
TIMEOUT_S: Final = 90.0
SINK: Final = "sink"


def add_worker_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--url", metavar="URL", help=f"a worker; default: {ENVIRONMENT}, the context's, else {URL_DEFAULT}")
    add_context_argument(parser)
    parser.add_argument("--user", metavar="NAME", help="prompts for the password; default: the context's")
    parser.add_argument("--tls-ca", metavar="FILE", help="the CAs of the worker (PEM)")


def add_connectors_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connectors", nargs="+", metavar="CONNECTOR")


@final
class ConnectClient:
    """A client for one worker, which can be any worker in the Connect cluster."""

    def __init__(self, options: argparse.Namespace) -> None:
        services = ContextServices(options)
        named = options.context and services.url(CONNECT_URL)
        self.url: str = options.url or named or os.environ.get(ENVIRONMENT) or services.url(CONNECT_URL) or URL_DEFAULT
        self._address = urlsplit(self.url if "//" in self.url else f"http://{self.url}")
        if self._address.scheme not in ("http", "https") or not self._address.hostname:
            raise CommandFailed("--url is not a valid worker URL", help_line=f"such as {URL_DEFAULT}", code=ExitCode.WRONG_USAGE)
        self._tls = peer_tls(options) or services.tls(CONNECT_URL, self.url)
        self._login = self._explicit_login(options.user) or services.login(CONNECT_URL, self.url)

    def _explicit_login(self, user: str | None) -> tuple[str, str] | None:
        if user:
            return user, os.environ.get(PASSWORD_VARIABLE) or getpass(f"Password of {user}: ")
        if self._address.username:
            return unquote(self._address.username), unquote(self._address.password or "")
        return ("", token) if (token := os.environ.get(TOKEN_VARIABLE, "").strip()) else None

    def ask(self, method: str, *path: str, query: str = "", body: object = None) -> Any:
        """Send a request and return the JSON response, or None if the body is empty.

        Raises:
            CommandFailed: the worker is unreachable or returns an error.
        """
        status, data = self._send(method, path, query, body)
        if status >= 400:
            raise refused(status, data)
        return json.loads(data) if data else None

    def find(self, *path: str) -> Any:
        """Like a GET with `ask`, but returns None if the worker lacks the route or the resource."""
        status, data = self._send("GET", path, "", None)
        if status >= 400 and status != HTTPStatus.NOT_FOUND:
            raise refused(status, data)
        return None if status == HTTPStatus.NOT_FOUND else json.loads(data)

    def _send(self, method: str, path: Sequence[str], query: str, body: object) -> tuple[int, bytes]:
        address = self._address
        headers = {"Accept": "application/json"} | ({} if body is None else {"Content-Type": "application/json"})
        if self._login is not None:
            user, secret = self._login
            headers["Authorization"] = f"Basic {b64encode(f'{user}:{secret}'.encode()).decode()}" if user else f"Bearer {secret}"
        client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=TIMEOUT_S, tls=self._tls)
        target = address.path.rstrip("/") + "/" + "/".join(quote(part, safe="") for part in path) + (f"?{query}" if query else "")
        try:
            status, _, data = client.request(method, target, None if body is None else json.dumps(body).encode(), headers)
        except (OSError, HTTPException) as error:
            shown = address._replace(netloc=address.netloc.rpartition("@")[2]).geturl()
            raise CommandFailed(f"cannot reach a worker at {shown}: {error}", help_line="`odradek connect run` starts one") from error
        return status, data

    @cached_property
    def is_odradek(self) -> bool:
        """Whether the worker has Odradek's additional routes. Raises CommandFailed."""
        return str(self.ask("GET").get("commit")).startswith("odradek-")

    def validate(self, connector_class: str, config: Mapping[str, str], *, with_permissions: bool = False) -> Any:
        """The worker's validation result, with `warnings`. Raises CommandFailed."""
        query = "warnings=true&permissions=true" if with_permissions else "warnings=true"
        return self.ask("PUT", "connector-plugins", connector_class, "config", "validate", query=query, body=config)


def warning_lines(infos: Any) -> list[str]:
    """The warnings of a validation result. Apache Kafka's workers return none."""
    return [f"warning: {one['message']}" for one in infos.get("warnings", ())]


def refused(status: int, data: bytes) -> CommandFailed:
    """Convert a worker's error response to a CommandFailed."""
    try:
        message = str(json.loads(data)["message"])
    except (ValueError, KeyError, TypeError):
        message = data.decode(errors="replace") or "no reason given"
    first, *rest = message.partition("\nYou can also find")[0].split("\n")
    return CommandFailed(f"{first} [HTTP {status}]", why="\n        ".join(rest) or None, help_line=LOGIN_HINT if status == 401 else None)
