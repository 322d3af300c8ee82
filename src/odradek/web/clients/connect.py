"""A REST client for any Kafka Connect worker. It converts error responses to errors for a user."""

from __future__ import annotations

import json
import os
import ssl
from base64 import b64encode
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import cached_property
from http import HTTPStatus
from http.client import HTTPException
from typing import Any, Final
from urllib.parse import quote, unquote, urlsplit

from odradek.base.errors import ExplainedError, UsageError
from odradek.net.http_client import HttpClient
from odradek.net.server_choice import choose_server, split_urls
from odradek.web.clients.context import LOGIN_HINT

TOKEN_VARIABLE: Final = "ODRADEK_CONNECT_TOKEN"
TIMEOUT_S: Final = 90.0


class WorkerConflict(ExplainedError):
    """The worker has responded with HTTP 409, as it does during a rebalance."""


class WorkerClient:
    """`url` has any workers of one Connect cluster, separated by commas. A login is a user and a password, or "" and a token."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, login: tuple[str, str] | None) -> None:
        self.url = url
        self._is_single = len(split_urls(url)) == 1
        if not all(address.scheme in ("http", "https") and address.hostname for address in map(urlsplit, split_urls(url))):
            raise UsageError("the worker's URL is not valid", help_line="such as http://127.0.0.1:8083")
        self._tls = tls
        self._login = login
        self.timeout_s = TIMEOUT_S

    def ask(self, method: str, *path: str, query: str = "", body: object = None) -> Any:
        """Send a request and return the JSON response, or None if the body is empty.

        Raises:
            ExplainedError: the worker is unreachable or returns an error.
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
        url = choose_server(self.url, self._tls)
        address = urlsplit(url)
        login = self._login if self._is_single else _login_in(url) or self._login
        headers = {"Accept": "application/json"} | ({} if body is None else {"Content-Type": "application/json"})
        if login is not None:
            user, secret = login
            headers["Authorization"] = f"Basic {b64encode(f'{user}:{secret}'.encode()).decode()}" if user else f"Bearer {secret}"
        client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=self.timeout_s, tls=self._tls)
        target = address.path.rstrip("/") + "/" + "/".join(quote(part, safe="") for part in path) + (f"?{query}" if query else "")
        try:
            status, _, data = client.request(method, target, None if body is None else json.dumps(body).encode(), headers)
        except (OSError, HTTPException) as error:
            shown = address._replace(netloc=address.netloc.rpartition("@")[2]).geturl()
            raise ExplainedError(f"cannot reach a worker at {shown}: {error}", help_line="`odradek connect run` starts one") from error
        return status, data

    @cached_property
    def is_odradek(self) -> bool:
        """Whether the worker has Odradek's additional routes. Raises ExplainedError."""
        return str(self.ask("GET").get("commit")).startswith("odradek-")

    def owner(self, connector: str) -> str | None:
        """The owner's principal. Java's workers report none. Raises ExplainedError."""
        found = self.find("connectors", connector, "owner") if self.is_odradek else None
        return None if found is None else found["owner"]

    def owners(self) -> dict[str, str | None]:
        """The owner of each connector, in the order of their names. Raises ExplainedError."""
        return {connector: self.owner(connector) for connector in sorted(self.ask("GET", "connectors"))}

    def validate(self, connector_class: str, config: Mapping[str, str], *, with_permissions: bool = False) -> Any:
        """The worker's validation result, with `warnings`. Raises ExplainedError."""
        query = "warnings=true&permissions=true" if with_permissions else "warnings=true"
        return self.ask("PUT", "connector-plugins", connector_class, "config", "validate", query=query, body=config)


async def connector_owners(names: Iterable[str], read: Callable[..., Awaitable[Mapping[str, Any]]]) -> dict[str, str | None]:
    """`WorkerClient.owners` for an asynchronous client. `read` gets the parts of a path, and accepts HTTP 404.

    That status means that the connector has just been deleted, or that the worker is Java's.
    """
    return {name: (await read("connectors", name, "owner")).get("owner") for name in sorted(names)}


def explicit_login(url: str) -> tuple[str, str] | None:
    """The credentials in a single URL, or else the token in the environment. In a list, each URL keeps its own credentials."""
    first, *others = split_urls(url)
    if not others and (login := _login_in(first)):
        return login
    token = os.environ.get(TOKEN_VARIABLE, "").strip()
    return ("", token) if token else None


def _login_in(url: str) -> tuple[str, str] | None:
    address = urlsplit(url)
    return (unquote(address.username), unquote(address.password or "")) if address.username else None


def refused(status: int, data: bytes) -> ExplainedError:
    """Convert a worker's error response to a ExplainedError."""
    try:
        message = str(json.loads(data)["message"])
    except ValueError, KeyError, TypeError:
        message = data.decode(errors="replace") or "no reason given"
    first, *rest = message.partition("\nYou can also find")[0].split("\n")
    error_class = WorkerConflict if status == HTTPStatus.CONFLICT else ExplainedError
    return error_class(f"{first} [HTTP {status}]", why="\n        ".join(rest) or None, help_line=LOGIN_HINT if status == 401 else None)


def password_names(definitions: list[dict[str, Any]]) -> set[str]:
    """The settings that a plugin declares as passwords."""
    return {definition["name"] for definition in definitions if definition["type"] == "PASSWORD"}


def kept_slot_warning(connector: str, slot: dict[str, Any]) -> str:
    """What deleting a connector leaves in PostgreSQL, if anything. `slot` is the response of its route `slot`, or empty."""
    if not slot or slot.get("state") in ("missing", "lost"):
        return ""
    consequence = "which retains WAL and can fill the database's disk. Unless a connector will resume from it"
    if "problem" in slot:
        return f"deleting {connector} keeps any replication slot, {consequence}, find it in pg_replication_slots and drop it"
    statement = f"SELECT pg_drop_replication_slot('{slot['slot']}');"
    return f"deleting {connector} keeps the replication slot {slot['slot']}, {consequence}, run this in the database: {statement}"
