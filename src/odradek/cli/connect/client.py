"""A REST client for any Kafka Connect worker. It converts error responses to command errors."""

from __future__ import annotations

import argparse
import json
import os
from base64 import b64encode
from collections.abc import Mapping
from http.client import HTTPException
from typing import Any, Final, final
from urllib.parse import quote, unquote, urlsplit

from odradek.cli.problems import CommandFailed, ExitCode
from odradek.net.http_client import HttpClient

URL_DEFAULT: Final = "http://127.0.0.1:8083"
ENVIRONMENT: Final = "ODRADEK_CONNECT"
TIMEOUT_S: Final = 90.0
SINK: Final = "sink"


def add_worker_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--url", metavar="URL", help=f"a worker, as http://USER:PASSWORD@HOST:PORT; default: {ENVIRONMENT}, else {URL_DEFAULT}"
    )


def add_connectors_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connectors", nargs="+", metavar="CONNECTOR")


@final
class ConnectClient:
    """A client for one worker, which can be any worker in the Connect cluster."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.url: str = options.url or os.environ.get(ENVIRONMENT) or URL_DEFAULT
        self._address = urlsplit(self.url if "//" in self.url else f"http://{self.url}")
        if self._address.scheme not in ("http", "https") or not self._address.hostname:
            raise CommandFailed("--url is not a valid worker URL", help_line=f"such as {URL_DEFAULT}", code=ExitCode.WRONG_USAGE)

    def ask(self, method: str, *path: str, query: str = "", body: object = None) -> Any:
        """Send a request and return the JSON response, or None if the body is empty.

        Raises:
            CommandFailed: the worker is unreachable or returns an error.
        """
        address = self._address
        headers = {"Accept": "application/json"} | ({} if body is None else {"Content-Type": "application/json"})
        if address.username:
            login = f"{unquote(address.username)}:{unquote(address.password or '')}"
            headers["Authorization"] = f"Basic {b64encode(login.encode()).decode()}"
        client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=TIMEOUT_S)
        target = address.path.rstrip("/") + "/" + "/".join(quote(part, safe="") for part in path) + (f"?{query}" if query else "")
        try:
            status, _, data = client.request(method, target, None if body is None else json.dumps(body).encode(), headers)
        except (OSError, HTTPException) as error:
            shown = address._replace(netloc=address.netloc.rpartition("@")[2]).geturl()
            raise CommandFailed(f"cannot reach a worker at {shown}: {error}", help_line="`odradek connect run` starts one") from error
        if status >= 400:
            raise refused(status, data)
        return json.loads(data) if data else None

    def validate(self, connector_class: str, config: Mapping[str, str]) -> Any:
        """The worker's validation result, with `warnings`. Raises CommandFailed."""
        return self.ask("PUT", "connector-plugins", connector_class, "config", "validate", query="warnings=true", body=config)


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
    return CommandFailed(f"{first} [HTTP {status}]", why="\n        ".join(rest) or None)
